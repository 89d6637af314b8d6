#!/bin/sh
# MQTT with mosquitto's own tools. The clients end if the broker is not there yet, so they run in a loop.
case $1 in
source)
    while :; do
        mosquitto_pub -h "$BIRDHOUSE_HUB" -q 1 -t "birdhouse/$(hostname)" -l
        sleep "$BIRDHOUSE_DILATION"
    done ;;
sink)
    while :; do
        mosquitto_sub -h "$BIRDHOUSE_HUB" -q 1 -t 'birdhouse/#' -c -i "$(hostname)"
        sleep "$BIRDHOUSE_DILATION"
    done ;;
relay)
    [ "$(hostname)" = "$BIRDHOUSE_HUB" ] || exec sleep infinity
    printf 'listener 1883\nallow_anonymous true\nset_tcp_nodelay true\n' > mosquitto.conf
    exec mosquitto -c mosquitto.conf ;;
esac
