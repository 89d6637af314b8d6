#!/bin/sh
# Usage: build.sh [CLIENT [FILE...]]
# Builds a small Linux guest in .image/ beside this script, from Debian's kernel, busybox-static and mosquitto-clients.
# The guest runs CLIENT, a shell script or an executable; the default is client.sh. Each FILE goes into its /bin.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
image=$here/.image
client=${1:-$here/client.sh}
[ $# -eq 0 ] || shift

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
mkdir -p "$image" "$root/bin" "$root/dev" "$root/etc" "$root/proc" "$root/sys" "$root/tmp"

# Usage: add FILE PATH_IN_GUEST. An executable brings its shared libraries along.
add() {
    install -m 755 "$1" "$root$2"
    for library in $(ldd "$root$2" 2>/dev/null | grep -o '/[^ ]*'); do
        install -D "$library" "$root$library"
    done
}

add /bin/busybox /bin/busybox
add /usr/bin/mosquitto_pub /bin/mosquitto_pub
add "$here/init.sh" /init
add "$here/lease.sh" /etc/lease.sh
add "$client" /client
for file; do add "$file" "/bin/$(basename "$file")"; done

# Of the kernel's package, later builds need only the kernel and the network card's driver.
if [ ! -e "$image/vmlinuz" ]; then
    sh "$here/fetch_kernel.sh" "$work/kernel"
    find "$work/kernel" -name 'e1000.ko*' -exec cp {} "$image/e1000.ko" \;
    cp "$work"/kernel/boot/vmlinuz-* "$image/vmlinuz"
fi
cp "$image/e1000.ko" "$root"

(cd "$root" && find . | busybox cpio -o -H newc -R 0:0 >"$image/initramfs" 2>/dev/null)
echo "built $image"
