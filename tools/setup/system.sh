# shellcheck shell=bash
# The part of tools/setup.sh that installs programs. No failure here ends the set-up.

# Each line names packages, then says what they are for.
needed_packages() {
    # Only a distribution's own Python comes without ensurepip, and each version has its own package.
    { [[ $python == .venv/bin/python ]] && has_pip "$python"; } || "$python" -c 'import ensurepip' 2>/dev/null ||
        "$python" -c 'import sys; print("python%d.%d-venv: to make .venv" % sys.version_info[:2])'
    echo "mininet iproute2 ethtool iputils-ping: to build emulated networks"
    echo "mosquitto: the star's MQTT broker (no service is started)"
    echo "e2fsprogs: for disks that lose a program's unsynced writes in a crash"
    echo "libfaketime strace: to skew a program's clock, and to slow its disk"
    [[ $audience == dev ]] || return 0
    echo "bridge-utils tcpdump: to inspect networks"
    echo "mosquitto-clients libcoap3-bin redis-tools bind9-dnsutils curl: real clients for the tests"
    echo "gcc libc6-dev libbearssl-dev libmbedtls-dev: to test with the TLS libraries of small boards"
    echo "iperf3 babeld: real flows and routing to compare with (no service is started)"
    echo "dnsmasq-base nftables udhcpc: for up --attach, and a DHCP client to test it (no service is started)"
    echo "qemu-system-x86 busybox-static: to boot the Linux guest of an example"
    echo "etcd-server etcd-client: for the manual's examples with a real cluster (no service is started)"
    echo "systemd: to check the unit file in the manual (no service is started)"
    echo "nginx: to run the proxy configuration in the manual (no service is started)"
    echo "prometheus: promtool checks the example alert rules (no service is started)"
    echo "xz-utils: to unpack what earlier releases stored"
    # Ubuntu's "chromium" is a shim that fetches a snap, and Ubuntu 24.04 has no "vagrant". The tests use what they find.
    [[ $1 != ubuntu ]] || return 0
    echo "chromium: a browser for the tests of reports and the dashboard"
    echo "vagrant: to test the Vagrantfile"
}

is_installed() { [[ $(dpkg-query -W -f '${Status}' "$1" 2>/dev/null) == "install ok installed" ]]; }

# Sets system=ready if all packages are installed afterwards, and system=incomplete otherwise.
install_system_packages() {
    system=incomplete
    local ID="" ID_LIKE=""
    # shellcheck source=/dev/null
    [[ -r /etc/os-release ]] && . /etc/os-release
    if [[ " $ID $ID_LIKE " != *" debian "* ]] || ! command -v apt-get >/dev/null; then
        say "system packages are installed only on Debian and Ubuntu."
        return
    fi

    local family=$ID packages purpose package absent missing=() reasons=""
    [[ " $ID_LIKE " == *" ubuntu "* ]] && family=ubuntu
    while IFS=: read -r packages purpose; do
        absent=""
        for package in $packages; do
            is_installed "$package" || { missing+=("$package") && absent+=" $package"; }
        done
        [[ -z $absent ]] || reasons+=$'\n'" $absent:$purpose"
    done <<<"$(needed_packages "$family")"

    if ((${#missing[@]} == 0)) || install_as_root "$reasons" "${missing[@]}"; then
        system=ready
    else
        say "going on without the system packages. An administrator can install them with:"
        echo "  sudo tools/system_packages.sh ${missing[*]}" >&2
    fi
}

# Usage: install_as_root REASONS PACKAGE...
install_as_root() {
    local reasons=$1 status=0
    shift
    if ((EUID == 0)); then
        say "installing system packages:$reasons"
        tools/system_packages.sh "$@" || status=$?
    elif command -v sudo >/dev/null; then
        say "installing system packages, with sudo:$reasons"
        sudo tools/system_packages.sh "$@" || status=$?
    else
        say "you are not root, and there is no sudo."
        status=1
    fi
    # sudo may give its command a terminal of its own. Then only that command gets Ctrl-C.
    ((status != 130)) || exit 130
    return "$status"
}

# A real S3 server for the tests of s3:// inputs. Debian has none; without it, these tests are skipped.
install_s3_server() {
    [[ ! -x .venv/seaweedfs/bin/weed ]] || return 0
    command -v micromamba >/dev/null || return 0
    say "installing into .venv/seaweedfs: an S3 server for the tests (no service is started)"
    micromamba create --quiet --yes --prefix "$PWD/.venv/seaweedfs" --channel conda-forge seaweedfs ||
        say "SeaweedFS could not be installed, so the tests of s3:// will be skipped"
}

# For examples/micropython. Not every apt source has the package, and one unknown name would stop apt from installing
# the others. So this follows install_system_packages, which also fetches apt's lists on a new system.
install_micropython() {
    [[ ! -x .venv/bin/micropython ]] && ! is_installed micropython || return 0
    if [[ $system == ready && -n $(apt-cache madison micropython) ]]; then
        install_as_root " micropython, the interpreter of an example" micropython && return
    elif command -v micromamba >/dev/null; then
        say "installing into .venv/micropython: the interpreter of an example"
        micromamba create --quiet --yes --prefix "$PWD/.venv/micropython" --channel conda-forge micropython &&
            ln -sf ../micropython/bin/micropython .venv/bin/micropython && return
    fi
    say "MicroPython could not be installed; examples/micropython and its test need it"
}
