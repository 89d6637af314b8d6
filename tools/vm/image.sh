#!/usr/bin/env bash
# Builds a bootable disk with a bare Debian 12, for box.sh. It has only what Vagrant expects of a box: SSH, rsync, and
# the user vagrant with sudo. Python, git and make are left to provision.sh. Needs root.
#
#   image.sh FOLDER     Writes box.img there, in the format qcow2, for the folder's owner.
set -euo pipefail

(($# == 1)) || { echo "usage: image.sh FOLDER" >&2; exit 2; }
((EUID == 0)) || { echo "image: needs root" >&2; exit 1; }
folder=$1
PATH=$PATH:/usr/sbin:/sbin:/bin # Debian's folders, which the host's PATH may lack

if ! hash debootstrap mkfs.ext4 qemu-img 2>/dev/null || [[ ! -e /usr/share/keyrings/debian-archive-keyring.gpg ]]; then
    hash apt-get 2>/dev/null ||
        { echo "image: install debootstrap, Debian's archive keyring, e2fsprogs and qemu-img first" >&2; exit 1; }
    packages=(debootstrap debian-archive-keyring e2fsprogs qemu-utils)
    echo "image: installing ${packages[*]}"
    bash "$(dirname "${BASH_SOURCE[0]}")/../system_packages.sh" "${packages[@]}"
fi

umask 022
work=$(mktemp -d -p /var/tmp) # /tmp often forbids device files
trap 'rm -rf --one-file-system "$work"' EXIT
root=$work/root

# The namespace takes debootstrap's mounts with it, even after an interruption.
for_booting=linux-image-amd64,grub-pc-bin,fdisk,systemd-sysv,dbus,ifupdown,isc-dhcp-client
unshare --mount debootstrap --variant=minbase --arch=amd64 --force-check-gpg \
    --include="$for_booting,openssh-server,sudo,rsync,ca-certificates" bookworm "$root" http://deb.debian.org/debian

echo "/dev/vda1 / ext4 defaults 0 0" >"$root/etc/fstab"
echo birdhouse >"$root/etc/hostname"
printf '127.0.0.1 localhost\n127.0.1.1 birdhouse\n' >"$root/etc/hosts"
printf 'auto eth0\niface eth0 inet dhcp\n' >"$root/etc/network/interfaces.d/eth0"
# apt and pip must also work behind a proxy that has its own certificate authority.
authorities=${SSL_CERT_FILE:-/etc/ssl/certs/ca-certificates.crt}
[[ ! -e $authorities ]] || cp "$authorities" "$root/usr/local/share/ca-certificates/host.crt"
# Every box accepts this well-known key. Vagrant replaces it at the first boot.
install -D -m 644 /dev/stdin "$root/home/vagrant/.ssh/authorized_keys" <<'KEY'
ssh-rsa AAAAB3NzaC1yc2EAAAABIwAAAQEA6NF8iallvQVp22WDkTkyrtvp9eWW6A8YVr+kz4TjGYe7gHzIw+niNltGEFHzD8+v1I2YJ6oXevct1YeS0o9HZyN1Q9qgCgzUFtdOKLv6IedplqoPkcmF0aYet2PkEDo3MlTBckFXPITAMzF8dJSIFo9D8HfdOV0IAdx4O7PtixWKn5y2hMNG0zQPyUecp4pzC6kivAIhyfHilFR61RGL+GPXQ2MWZWFYbAGjyiYJnAmCP3NOTd0jMZEnDkbUvxhMmBYSdETk1rRgm+R4LOzFUGaHqHDLKLX+FIPKcF96hrucXzcWyLbIbEgE98OHlnVYCzRdK8jlqm8tehUc9c9WhQ== vagrant insecure public key
KEY
cat >"$root/boot/embedded.cfg" <<'GRUB'
linux /vmlinuz root=/dev/vda1 net.ifnames=0 console=ttyS0
initrd /initrd.img
boot
GRUB

chroot "$root" /bin/sh -e <<'SCRIPT'
update-ca-certificates
useradd --shell /bin/bash vagrant
chown -R vagrant: /home/vagrant
echo "vagrant ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/vagrant
# The machine contacts no server by itself.
systemctl mask apt-daily.timer apt-daily-upgrade.timer systemd-timesyncd.service
apt-get clean

# The disk must boot by itself, because libvirt's QEMU often cannot read a kernel in the user's home folder.
# GRUB fits before the partition. Writing it directly needs no loop device, unlike grub-install.
cp /usr/lib/grub/i386-pc/boot.img /disk.raw
truncate --size 446 /disk.raw # the rest of the first sector is the partition table
truncate --size 20G /disk.raw
echo "start=1MiB, bootable" | sfdisk --quiet --no-reread --no-tell-kernel /disk.raw
grub-mkimage --format i386-pc --prefix '(hd0,msdos1)/boot' --config /boot/embedded.cfg --output /boot/core.img \
    biosdisk part_msdos ext2 linux
dd if=/boot/core.img of=/disk.raw bs=512 seek=1 conv=notrunc status=none
SCRIPT

mv "$root/disk.raw" "$work"
mkfs.ext4 -q -F -d "$root" -E offset=$((1024 * 1024)) "$work/disk.raw" $((20 * 1024 - 1))M
qemu-img convert -f raw -O qcow2 "$work/disk.raw" "$folder/box.img"
chown --reference="$folder" "$folder/box.img"
