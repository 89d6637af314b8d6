"""The cases that CI runs. Together they have every feature, which `test_generator.py` checks.

They come from the generator, but are written down so that a new feature changes none of them. A case's
position is its seed, so add new ones at the end.
"""

SAMPLE = (
    "seconds gossip own-names 802.15.4 second-radio solar sharded retention replace switch-on",
    "minutes star grid cellular shared-channel small-buffers modem-off empty-battery lose-disk",
    "odd-period caching tree 802.15.4 replayed-file placed-radios simple-radio pause skew-clock site-fault",
    "seconds star grid ble traffic moved-broker no-session nat slow-device slow-radio",
    "quarter-hours unconfirmed ring wifi positions terrain paxos two-gateways slow-disk corrupt-frames",
    "odd-period gossip spokes lora events private-links own-profile cable primary-backup clients long-batch",
    "quarter-hours caching survey lorawan receive-windows sleep primary-backup routes small-queue",
    "minutes star line ble hardware clocks viewers photographs fail-disk reorder-frames cascade",
    "seconds gossip ring halow all-subscribe listen-windows sharded job-on-the-way leave crash",
    "quarter-hours unconfirmed own-names lorawan private-links satellite job link-down partition",
    "minutes star line cellular small-tcp lossy-links small-battery narrow-links rot-disk random-faults",
    "quarter-hours own-protocol ring wifi positions roaming switch-on airtime-budget stop-service",
    "odd-period caching own-names 802.15.4 options route-repair own-loss one-way-cut degrade",
    "seconds star survey halow shared-channel subscribed-viewers long-delay duplicate-frames triggered-fault",
    "quarter-hours own-protocol grid halow sensing-range listen-windows sharded two-gateways join slow-radio",
    "minutes gossip tree ble positions motion job-on-the-way viewers nat skew-clock",
    "odd-period caching line cellular positions traffic small-buffers lossy-links out-of-range",
    "odd-period star own-names wifi own-quantity replayed-file sleep paxos job bad-sensor crash",
    "seconds caching spokes wifi own-quantity clocks bad-sensor",
    "minutes star tree cellular tls kept-connection nat crash",
    "seconds gossip grid wifi tls photographs",
    "minutes caching spokes cellular measured-wakeup crash",
    "minutes star line wifi on-off counter bad-sensor crash",
    "seconds caching tree wifi stock-coap photographs crash",
    "minutes star spokes cellular sleep no-session link-down",
    "seconds offload tree wifi photographs paxos crash",
    "minutes offload spokes cellular sleep nat link-down",
    "quarter-hours offload tree wifi work-by-kind actuator-behind-nat crash",
    "seconds star tree wifi photographs packet-queue degrade",
    "seconds star tree wifi own-deadline paxos crash link-down",
    "seconds star tree wifi urgent paxos two-gateways crash",
    "minutes caching spokes cellular urgent sleep link-down",
    "seconds gossip grid wifi urgent partition",
    "seconds star tree wifi log clocks paxos job crash",
    "minutes gossip spokes cellular log sleep link-down",
    "minutes unconfirmed spokes lorawan log skew-clock",
)
