#!/bin/sh
# The [[program]] of guest.toml. It makes its device the guest's router, and boots the guest.
# Packets are forwarded and not relayed, so the guest's own TCP feels the delay, loss and cuts of the device's links.
set -eu
: "${BIRDHOUSE_IP:?this script changes the network, so run it only as a [[program]] of a spec}"
PATH=$PATH:/usr/sbin

# The interface and the rule outlive a crash, so each step must be safe to repeat.
ip link show guest0 >/dev/null 2>&1 || ip tuntap add guest0 mode tap
ip address replace 192.168.76.1/24 dev guest0
ip link set guest0 up
sysctl -q net.ipv4.conf.all.forwarding=1

# The other devices have no route to the guest, so its packets leave with this device's address.
nft -f - <<RULES
add table ip guest
flush table ip guest
add chain ip guest outgoing { type nat hook postrouting priority srcnat; }
add rule ip guest outgoing iifname guest0 snat to $BIRDHOUSE_IP
RULES

# An address for the guest, and the devices' names from /etc/hosts.
dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --leasefile-ro --no-ping \
    --interface=guest0 --except-interface=lo --bind-interfaces --dhcp-range=192.168.76.2,192.168.76.2 &

exec sh "$(dirname "$0")/boot.sh" guest0
