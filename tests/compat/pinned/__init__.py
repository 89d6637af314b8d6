"""Pins the answers of jobs and queries, so that a change of the engine cannot alter one unnoticed.

Each job runs over each table as a file, after an import into a service, and as that service's export.
`tests/compat/test_pinned_answers.py` compares the results with `answers/`. After an intended change, run

    python -m tests.compat.pinned [TABLE...]

and read the diff. A result may become a refusal if the changelog says so, but never another result.

- Which tables are there? `tables`. Which jobs and queries? `jobs`.
- How is an answer obtained and written? `answering`.
"""
