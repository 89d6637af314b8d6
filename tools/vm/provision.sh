#!/usr/bin/env bash
# Prepares a virtual machine of Vagrant or Lima: packages, .venv, and a server for the reports on 127.0.0.1:8000.
# Run it as root, from the machine's copy of the checkout. It can be run again.
#
#   provision.sh USER [RELAY...]     USER owns the checkout. A RELAY, such as tcp@8080, is for VirtualBox.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

(($# > 0)) || { echo "usage: provision.sh USER [RELAY...]" >&2; exit 2; }
((EUID == 0)) || { echo "provision: needs root" >&2; exit 1; }
user=$1
shift
virtualbox_host=10.0.2.2 # how VirtualBox's NAT shows a connection from the host's 127.0.0.1

# Lima provisions at each start, which must also work offline.
install_programs() { hash "$@" 2>/dev/null || bash tools/system_packages.sh "$@"; }

write_service() {
    cat >"/etc/systemd/system/birdhouse-$1.service" <<UNIT
[Service]
User=$user
Restart=always
ExecStart=$2
[Install]
WantedBy=multi-user.target
UNIT
}

install_programs git make python3 socat
if ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))'; then # Ubuntu 22.04
    install_programs python3.11
    echo "export PYTHON=python3.11" >/etc/profile.d/birdhouse.sh
fi

# No relay of an earlier provisioning may stay: it may accept more than the host.
systemctl stop 'birdhouse-*@*.service'
rm -f /etc/systemd/system/multi-user.target.wants/birdhouse-*@*.service
for protocol in tcp udp; do
    write_service "$protocol@" "/bin/bash $PWD/tools/vm/relay.sh $protocol $virtualbox_host 1%i %i"
done
# Reports are served, because shared folders work differently, or not at all, with each provider.
write_service reports "/usr/bin/python3 -m http.server 8000 --bind 127.0.0.1 --directory $PWD/runs"
install -d -o "$user" -g "$(id -g "$user")" runs
units=(birdhouse-reports "${@/#/birdhouse-}")
systemctl --quiet enable "${units[@]}"
systemctl restart "${units[@]}"

sudo --login --user "$user" make -C "$PWD" setup
# Set-up also succeeds without the system packages, but this machine exists to run Mininet.
PYTHONDONTWRITEBYTECODE=1 .venv/bin/birdhouse doctor ||
    { echo "provision: Mininet cannot run. Fix the problem above, then provision again." >&2; exit 1; }
