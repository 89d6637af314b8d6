"""Compatibility with jobs and queries that read mixed units, and say neither "convert" nor "keep".

Some released jobs convert units themselves, and others rely on the engine. To tell them apart, this package
runs their code on trial values. No other package invents values. `model.units` has the rule itself.

- What does a job do with a number? `value_trials`. Does it convert correctly? `equivalence`.
- Does a ratio or a calibration include the conversion? `proofs`.
- Which keys does each unit reach? `key_watch`.
- What does an SQL query do? `queries`.
- Does code expect the conversion that a table or an import has made? `expectation`, `table_watch`.
- Does it have a threshold for only a converted series? `thresholds`, `query_thresholds`.
- What follows from the trials? `model.unit_evidence`.

A conversion is recognized in a single value, and in a sum, difference or ratio of two devices. If the units
differ by a factor of 10 or more, it may include a calibration of up to 25%. For up to eight devices, it is
recognized in a sum with small whole weights, a ratio of sums, and a plain product.

Code stops if it may expect the units in which a table was written. For W and kW, that is the case if its
factors or thresholds for two devices differ by about 10 times or more, or if it multiplies only the kW
readings by 1000. With mixed units, it also stops at a threshold that only converted series have,
if the conversion may move a value or a total across it, as with 2 kW in `device = 'b' and value > 5`.

For stored and exported readings, a job's trials cover 20,000 keys of a task. Otherwise, they cover `value`
for every device that the code can tell apart.
"""
