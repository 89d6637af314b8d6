"""Diagnostics about whether a network can carry its workload."""

from underlay.diagnostics import Rule

LINK_OVERLOADED = Rule(
    "link-overloaded",
    "warning",
    "Observations and `[[traffic]]` need over 80 % of a link or channel, or more airtime than a source has.",
)
SLOW_TRANSMISSION = Rule("slow-transmission", "warning", "The first hop alone exceeds the deadline.")
SLEEP_DELAY = Rule("sleep-delay", "warning", "A sleeping device holds observations beyond the deadline.")
FRAGMENT_LOSS = Rule("fragment-loss", "warning", "Many packets are lost because one of their fragments is.")
FRAGMENT_DELAY = Rule(
    "fragment-delay", "warning", "A packet needs several frames on LoRaWAN or under a duty cycle."
)
DATAGRAM_TOO_LARGE = Rule("datagram-too-large", "warning", "`unconfirmed` discards what exceeds a datagram.")

TCP_TIMEOUTS = Rule("tcp-timeouts", "warning", "A link is so slow that TCP's retransmissions can fill it.")
TTL_EXCEEDED = Rule("ttl-exceeded", "warning", "IP packets expire before they reach the star's broker.")
SLOW_CONNECT = Rule("slow-connect", "warning", "Connecting to the star's broker outlasts the warm-up.")
TLS_ASSUMED = Rule("tls-assumed", "assumption", "Says which encryption and which handshakes a run pays for.")
CONNECTION_NOT_KEPT = Rule("connection-not-kept", "warning", "A sleeper cannot keep its MQTT connection.")
GOSSIP_OVERLOAD = Rule("gossip-overload", "warning", "A channel cannot carry all of gossip's copies.")
GOSSIP_CONTROL = Rule("gossip-control-load", "warning", "Control messages take over half of the capacity.")

CSMA_LIMIT = Rule("csma-rate-limit", "warning", "CSMA's timing keeps a channel below its configured rate.")
ALOHA_COLLISIONS = Rule("aloha-collisions", "warning", "Over 10 % of the packets on a channel may collide.")
SENSOR_LOCKSTEP = Rule("sensor-lockstep", "warning", "Equal periods cause repeated collisions on ALOHA.")
CLASS_A_DOWNLINK = Rule("class-a-downlink", "warning", "Class A devices cannot receive what the run sends.")
LORAWAN_MESH = Rule("lorawan-mesh", "warning", "A LoRaWAN channel has only birdhouses, or none.")
UNMETERED_RADIO = Rule("unmetered-radio", "warning", "A battery device's radio has no power figures.")
PAYLOAD_ELIDED = Rule("payload-elided", "warning", "`elided_bytes` removes more than the headers.")

LINK_REVERSED = Rule("link-reversed", "warning", "An asymmetric link's uplink points away from the sink.")
NEIGHBOUR_DETOUR = Rule("neighbour-detour", "warning", "`ctx.send` bypasses the link to a neighbour.")
IDLE_HOSTS = Rule("idle-storage-hosts", "warning", "There are more storage hosts than replicas.")

FEW_OBSERVATIONS = Rule("few-observations", "warning", "The measurement window may contain no observation.")
LONG_RUN = Rule("long-run", "warning", "The spec has so many readings that simulating it takes hours.")
NO_SENSOR = Rule("no-sensor", "warning", "The default `sensor.devices` matches only some of the birdhouses.")
SERIES_UNUSED = Rule("series-unused", "warning", "A sensor's file has more series than there are birdhouses.")
SERIES_TRUNCATED = Rule("series-truncated", "note", "The run ends before a replayed series does.")
SERIES_REPEATED = Rule("series-repeated", "note", "A replayed series repeats, or several devices send it.")
SERIES_DRIFT = Rule("series-drift", "note", "Replayed times move away from each other or from run time.")
LOG_TRUNCATED = Rule("log-truncated", "warning", "Some rows of a sensor's log are outside the run.")
LOG_REPEATED = Rule("log-repeated", "warning", "Several devices replay the same camera of a log.")
BURST_EXCEEDS_QUEUE = Rule("burst-exceeds-queue", "warning", "A burst of a log overfills a device's queue.")
FILES_NOT_WRITTEN = Rule("files-not-written", "warning", "A simulated gateway destination writes no files.")
