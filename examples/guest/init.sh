#!/bin/busybox sh
# The guest's first process. Like a board's firmware, it asks for an address and then runs the client.
/bin/busybox --install -s /bin
export PATH=/bin
mount -t devtmpfs dev /dev
mount -t proc proc /proc
mount -t sysfs sysfs /sys
insmod /e1000.ko
ip link set lo up
ip link set eth0 up

# Waits for the first lease however long it takes, and then renews it in the background.
udhcpc -i eth0 -s /etc/lease.sh -T 1 -A 1

/client
echo "the client exited with status $?"
poweroff -f
