#!/bin/sh
# Lets babeld route an emulated device. babel.toml starts it on each one. Arguments are passed to babeld.
set -eu
: "${BIRDHOUSE_STARTED:?this script changes routes, so only an emulated device may run it}"
command -v babeld >/dev/null || { echo "babeld is missing: install Debian's package babeld"; exit 1; }

# From now on, only Babel's table counts. A crash leaves its routes and rules behind, so remove them first.
table=100
ip route flush table $table 2>/dev/null || true
ip rule flush
ip rule add priority 1 lookup $table

# Babel speaks over link-local IPv6, and announces the interface's IPv4 address as the next hop.
interfaces=
for interface in $(ip -brief link | cut -d ' ' -f 1 | cut -d @ -f 1); do
    ip link show dev "$interface" | grep -q link/ether || continue
    ip address replace "fe80::$BIRDHOUSE_IP/64" dev "$interface" nodad
    ip address replace "$BIRDHOUSE_IP/32" dev "$interface"
    interfaces="$interfaces $interface"
done

# -w treats every interface as wireless. The other options keep babeld away from the machine's own files.
# shellcheck disable=SC2086
exec babeld -w -t $table -c /dev/null -I '' -S "$BIRDHOUSE_DIR/state" "$@" $interfaces
