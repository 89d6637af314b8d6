#!/usr/bin/env bash
# Builds a bare Debian 12 for tools/vm/boot.py. It has only what Vagrant expects of a box: SSH, rsync, and the user
# vagrant with sudo. Python, git and make are left to provision.sh. Needs root.
#
#   image.sh FOLDER     Reads FOLDER/key.pub. Writes disk.raw, vmlinuz and initrd.img there, for the folder's owner.
set -euo pipefail

(($# == 1)) || { echo "usage: image.sh FOLDER" >&2; exit 2; }
((EUID == 0)) || { echo "image: needs root" >&2; exit 1; }
folder=$1
umask 022
work=$(mktemp -d -p /var/tmp) # /tmp often forbids device files
trap 'rm -rf --one-file-system "$work"' EXIT
root=$work/root

# The namespace takes debootstrap's mounts with it, even after an interruption.
unshare --mount debootstrap --variant=minbase --arch=amd64 --force-check-gpg \
    --include=linux-image-amd64,systemd-sysv,dbus,openssh-server,sudo,rsync,ca-certificates \
    bookworm "$root" http://deb.debian.org/debian

echo "/dev/vda / ext4 defaults 0 0" >"$root/etc/fstab"
echo birdhouse >"$root/etc/hostname"
printf '127.0.0.1 localhost\n127.0.1.1 birdhouse\n' >"$root/etc/hosts"
echo "nameserver 10.0.2.3" >"$root/etc/resolv.conf" # QEMU's, which asks the host's
printf '[Match]\nDriver=virtio_net\n[Network]\nDHCP=ipv4\n' >"$root/etc/systemd/network/nat.network"
# apt and pip must also work behind a proxy that has its own certificate authority.
cp "${SSL_CERT_FILE:-/etc/ssl/certs/ca-certificates.crt}" "$root/usr/local/share/ca-certificates/host.crt"
install -D -m 644 "$folder/key.pub" "$root/home/vagrant/.ssh/authorized_keys"

chroot "$root" /bin/sh -e <<'SCRIPT'
update-ca-certificates
useradd --shell /bin/bash vagrant
chown -R vagrant: /home/vagrant
echo "vagrant ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/vagrant
systemctl enable systemd-networkd
# The machine contacts no server by itself.
systemctl mask apt-daily.timer apt-daily-upgrade.timer systemd-timesyncd.service
apt-get clean
SCRIPT

cp "$root/vmlinuz" "$root/initrd.img" "$folder"
mkfs.ext4 -q -F -d "$root" "$folder/disk.raw" 8G
chown --reference="$folder" "$folder"/{disk.raw,vmlinuz,initrd.img}
