# A Debian 12 machine with Mininet, for Lima. See docs/start/virtual-machine.md. In the checkout:
#
#   limactl start --name birdhouse --set ".param.checkout = \"$PWD\"" tools/vm/lima.yaml
minimumLimaVersion: 1.0.0

# "generic" has Debian's standard kernel. That of "genericcloud" lacks 9p, which the mount needs under QEMU.
images:
  - location: https://cloud.debian.org/images/cloud/bookworm/latest/debian-12-generic-amd64.qcow2
    arch: x86_64
  - location: https://cloud.debian.org/images/cloud/bookworm/latest/debian-12-generic-arm64.qcow2
    arch: aarch64
cpus: 2
memory: 4GiB
containerd: { system: false, user: false }

param:
  checkout: ""
mounts:
  - location: "{{.Param.checkout}}"
    mountPoint: /mnt/checkout
    writable: false

provision:
  - mode: system
    # The checkout is copied, because .venv holds paths of the machine that made it.
    script: |
      #!/bin/bash
      set -euo pipefail
      trap 'echo $? >/run/birdhouse-provisioning' EXIT
      install -d -o "{{.User}}" /birdhouse
      tar -c -C /mnt/checkout --exclude=./.venv --exclude=./build --exclude=./runs --exclude=./.vagrant \
        --exclude=__pycache__ --exclude=.mypy_cache . | runuser -u "{{.User}}" -- tar -x -C /birdhouse
      bash /birdhouse/tools/vm/provision.sh "{{.User}}"

# Without a probe, Lima calls the machine ready even if provisioning failed. Each boot empties /run.
probes:
  - mode: readiness
    description: provisioning to succeed (its log is /var/log/cloud-init-output.log)
    script: |
      #!/bin/bash
      timeout 30 bash -c 'until test -s /run/birdhouse-provisioning; do sleep 1; done'
      grep -qx 0 /run/birdhouse-provisioning
    hint: Provisioning failed or has not ended. See `limactl shell birdhouse sudo tail -40 /var/log/cloud-init-output.log`.

# Lima forwards each port of the machine's 127.0.0.1 to the host's 127.0.0.1, so it needs no relay.
portForwards:
  - { guestPort: 5353, hostPort: 8053, proto: any } # multicast DNS has 5353 on most desktops
