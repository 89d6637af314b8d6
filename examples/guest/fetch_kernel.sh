#!/bin/sh
# Usage: fetch_kernel.sh FOLDER
# Unpacks Debian's kernel package into a new folder. It needs no root, and installs nothing on this machine.
set -eu
package=$(LC_ALL=C apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: \(linux-image-.*\)/\1/p')
if [ -z "$package" ]; then
    echo "apt knows no linux-image-amd64. This needs Debian on amd64, after apt-get update." >&2
    exit 100 # as apt does when the download fails
fi

# The folder appears only when it is complete.
work=$(mktemp -d "$1.XXXXXX")
trap 'rm -rf "$work"' EXIT
(cd "$work" && apt-get -qq -o APT::Sandbox::User="$(id -un)" download "$package")
dpkg-deb --extract "$work"/*.deb "$work/files"
mv "$work/files" "$1"
