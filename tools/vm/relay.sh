#!/usr/bin/env bash
# Relays PORT to TARGET_PORT of 127.0.0.1, which VirtualBox's port forwarding cannot reach by itself.
#
# The relay runs as the owner of `birdhouse up`, so its clients need no token. It therefore accepts only
# HOST_ADDRESS, also if the machine is attached to another network.
set -euo pipefail

listen="${3:-},range=${2:-}/32,fork,reuseaddr"
case "$# ${1:-}" in
"4 tcp") exec socat -t 60 "TCP4-LISTEN:$listen,backlog=128,nodelay" "TCP4:127.0.0.1:$4,nodelay" ;;
"4 udp") exec socat -T 300 -b 65536 "UDP4-LISTEN:$listen" "UDP4:127.0.0.1:$4" ;;
*) echo "usage: relay.sh tcp|udp HOST_ADDRESS PORT TARGET_PORT" >&2; exit 2 ;;
esac
