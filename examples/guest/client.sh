#!/bin/sh
# The guest's "firmware". It publishes 1, 2, 3 and so on, and repeats each until the broker has acknowledged it.
count=1
while :; do
    if timeout 5 mosquitto_pub -h hub -q 1 -t birdhouse/pond/count -m "$count"; then
        echo "published $count"
        count=$((count + 1))
    else
        echo "offline, will retry"
    fi
    sleep 1
done
