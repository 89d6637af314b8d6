#!/bin/sh
# Usage: boot.sh TAP
# Boots the guest of build.sh with its network card on a TAP interface, and prints its console. It needs no KVM.
set -eu
tap=${1:?name a TAP interface}
image=$(dirname "$0")/.image
[ -e "$image/initramfs" ] || { echo "there is no guest yet; run: sh $(dirname "$0")/build.sh" >&2; exit 1; }
ip link show "$tap" >/dev/null # QEMU would create a missing interface, which leads nowhere.

exec qemu-system-x86_64 -accel tcg -cpu max -m 256 -nodefaults -display none -serial stdio \
    -kernel "$image/vmlinuz" -initrd "$image/initramfs" -append "console=ttyS0 quiet mitigations=off" \
    -nic "tap,ifname=$tap,model=e1000,script=no,downscript=no" </dev/null
