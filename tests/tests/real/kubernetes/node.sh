#!/usr/bin/env bash
# The steps of the stand-in node that need the kernel. They run in the test's own namespaces, and in its directory.
set -euo pipefail

# The network has no route to the outside.
boot() { # command
  mount -t tmpfs tmpfs /run
  ip link set lo up
  ip link add pods address 02:00:00:00:00:01 up type bridge
  ip address add 10.244.0.1/24 dev pods
  ip route add local 10.96.0.0/24 dev lo
  printf 'nameserver 10.244.0.1\nsearch default.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n' >resolv.conf
  local file
  file=$(realpath -m /etc/resolv.conf)
  [ -e "$file" ] || install -D /dev/null "$file"
  mount --bind resolv.conf "$file"
  "$@"
}

connect() { # address of a pod
  ip netns add "$1"
  ip link add "$1" master pods up type veth peer name eth0 netns "$1"
  ip -netns "$1" -batch - <<COMMANDS
link set lo up
link set eth0 up
address add $1/24 dev eth0
route add 10.96.0.0/24 via 10.244.0.1
COMMANDS
}

disconnect() { # address of a pod
  ip link delete "$1"
}

start() { # address, arguments of `enter`
  exec nsenter "--net=/run/netns/$1" unshare --mount --uts "$0" enter "${@:2}"
}

enter() { # image, host name, user, ro or rw, SOURCE:TARGET..., --, NAME=VALUE..., --, command
  local user=$3 access=$4 layer target variables=()
  layer=$(mktemp -d "$PWD/layers/XXXXXX")
  mkdir "$layer"/{upper,work,root}
  mount -t overlay -o "lowerdir=$1,upperdir=$layer/upper,workdir=$layer/work" overlay "$layer/root"
  hostname "$2"
  shift 4
  set -- /dev:/dev /sys:/sys resolv.conf:/etc/resolv.conf "$@"
  while [ "$1" != -- ]; do
    target=$(realpath -m "$layer/root${1#*:}")
    # An absolute link, such as /var/run, refers to the container's root.
    target=$layer/root${target#"$layer/root"}
    if [ -d "${1%%:*}" ]; then mkdir -p "$target"; else install -D /dev/null "$target"; fi
    mount --rbind "${1%%:*}" "$target"
    shift
  done
  while shift && [ "$1" != -- ]; do variables+=("$1"); done
  mkdir -p "$layer/root/proc"
  mount -o "remount,bind,$access" "$layer/root"
  exec env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin "${variables[@]}" \
    unshare --pid --fork --mount-proc --root "$layer/root" --setuid "$user" --setgid "$user" "$@"
}

"$@"
