#!/bin/bash
# Makes the container images that a lab's nodes find without a registry: root file systems of Debian's packages and of the
# programs that ../build.sh has built. No container engine, no package's script runs.
#
#   kubernetes/images/build.sh BINARIES     images go to BINARIES/images, in OCI layout; runc to BINARIES
set -eu

here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
binaries=$1
work=$(mktemp -d "$binaries/.images.XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
apt=(-qq -y -o APT::Sandbox::User=root -o Debug::NoLocking=1)

image() { python3 -IB "$here/../../lab/ovnbridge_lab/nodes/layout.py" "$work/images" "$@"; }

# root NAME PACKAGE…: the packages and all that they need, unpacked into the folder NAME.
root() {
    local name=$1 state=$work/apt
    shift
    mkdir -p "$name"/usr/{bin,sbin,lib,lib64} "$name"/{proc,sys,dev,run,var/tmp,etc,root} "$state"/archives/partial
    mkdir -m 1777 "$name/tmp"
    for folder in bin sbin lib lib64; do ln -s "usr/$folder" "$name/$folder"; done
    rm -f "$state"/archives/*.deb
    : > "$state/status"
    # With an empty list of installed packages apt downloads everything that they need.
    apt-get "${apt[@]}" -o Dir::State::status="$state/status" -o Dir::Cache::archives="$state/archives" \
        -o APT::Install-Recommends=false --download-only install "$@" > /dev/null
    for package in "$state"/archives/*.deb; do
        dpkg-deb --fsys-tarfile "$package" | tar -x --no-same-owner --keep-directory-symlink -C "$name"
    done
    rm -rf "$name"/usr/share/{doc,man,locale,info,perl,i18n} "$name"/usr/lib/*/{gconv,perl*} "$name"/var/lib/dpkg
    printf 'root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n' > "$name/etc/passwd"
    printf 'root:x:0:\nnogroup:x:65534:\n' > "$name/etc/group"
    echo 'hosts: files dns' > "$name/etc/nsswitch.conf"
}

if [ ! -x "$binaries/runc" ]; then
    (mkdir runc && cd runc && apt-get "${apt[@]}" download runc && dpkg-deb -x runc_*.deb . && mv usr/sbin/runc "$binaries")
fi

mkdir pause
cc -O2 -Wall -Wextra -D_GNU_SOURCE -static -s -o pause/stand-in "$here/stand-in.c"
image pause --entrypoint /stand-in --user 65535:65535 registry.k8s.io/pause:3.10.2

mkdir coredns
cp "$binaries/coredns" coredns
image coredns --entrypoint /coredns registry.k8s.io/coredns/coredns:lab

root busybox busybox-static
for applet in $(busybox/usr/bin/busybox --list); do
    [ -e "busybox/usr/bin/$applet" ] || ln -s busybox "busybox/usr/bin/$applet"
done
image busybox --command sh registry.k8s.io/e2e-test-images/busybox:1.37.0-1

# A Debian with what people and tests call in a pod. Kubernetes' tests want getent and which (libc-bin, debianutils) too.
root debian base-files libc-bin debianutils dash bash coreutils grep sed gawk findutils hostname procps util-linux \
    curl wget ca-certificates bind9-dnsutils netcat-openbsd iproute2 iputils-ping iperf iperf3 tcpdump conntrack nftables
ln -sf dash debian/usr/bin/sh
ln -sf nc.openbsd debian/usr/bin/nc
ln -sf gawk debian/usr/bin/awk
mkdir debian/uploads
cp "$binaries/coredns" pause/stand-in debian
[ ! -e "$binaries/agnhost" ] || cp "$binaries/agnhost" debian
ln -s agnhost debian/agnhost-2
openssl req -x509 -newkey rsa:2048 -nodes -days 36500 -subj /CN=localhost -addext subjectAltName=DNS:localhost,IP:127.0.0.1 \
    -keyout debian/localhost.key -out debian/localhost.crt 2> /dev/null
image debian --entrypoint /agnhost --command pause \
    registry.k8s.io/e2e-test-images/agnhost:2.63.0 registry.k8s.io/e2e-test-images/glibc-dns-testing:2.0.0
# What a node gets under any other name; see lab/ovnbridge_lab/registry.py.
image debian --command /stand-in --env OVNBRIDGE_STAND_IN=yes ovnbridge.dev/lab/debian:latest

rm -rf "$binaries/images"
mv images "$binaries/images"
