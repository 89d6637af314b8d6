#!/bin/sh
# The guest's DHCP client runs this script, with the lease in its environment.
case $1 in
bound)
    ip address add "$ip/$mask" dev "$interface"
    ip route add default via "$router"
    echo "nameserver $dns" >/etc/resolv.conf ;;
deconfig)
    ip -4 address flush dev "$interface" ;;
esac
