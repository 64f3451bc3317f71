#!/bin/sh
# Builds what the lab runs of Kubernetes, from the Go module registry, into the user's cache; what is already there is not
# built again. See README.md in this folder.
#
#   kubernetes/build.sh               the control plane: kube-apiserver, its companions, kubectl, etcd
#   kubernetes/build.sh nodes         also what real nodes run: kubelet, kube-proxy, containerd, CNI plug-ins, container images
#   kubernetes/build.sh multus        also Multus
#   kubernetes/build.sh conformance   also Kubernetes' own network tests, and those of the network-policy-api
#   kubernetes/build.sh metallb       the control plane, and MetalLB's controller and speaker
#   kubernetes/build.sh --print       print the directory that holds (or will hold) the binaries, and build nothing
#
# OVNBRIDGE_KUBERNETES=1.29 selects an older version, which takes what it can from conda-forge and Debian. The rest is built
# once, into the newest version's directory, and the older version's directory has links to it.
set -eu

here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)

# Name, folder of the Go module that pins it, the module it comes from, the package in that; in the order of building.
control_plane='
etcd                     etcd        go.etcd.io/etcd/server/v3
kube-apiserver           cluster     k8s.io/kubernetes                      /cmd/kube-apiserver
kubectl                  cluster     k8s.io/kubernetes                      /cmd/kubectl
kube-controller-manager  cluster     k8s.io/kubernetes                      /cmd/kube-controller-manager
kube-scheduler           cluster     k8s.io/kubernetes                      /cmd/kube-scheduler'
nodes='
kubelet                  cluster     k8s.io/kubernetes                      /cmd/kubelet
containerd               containerd  github.com/containerd/containerd/v2    /cmd/containerd
containerd-shim-runc-v2  containerd  github.com/containerd/containerd/v2    /cmd/containerd-shim-runc-v2
ctr                      containerd  github.com/containerd/containerd/v2    /cmd/ctr
agnhost                  cluster     k8s.io/kubernetes                      /test/images/agnhost
coredns                  coredns     github.com/coredns/coredns             .
loopback                 cni-plugins github.com/containernetworking/plugins /plugins/main/loopback
portmap                  cni-plugins github.com/containernetworking/plugins /plugins/meta/portmap
bridge                   cni-plugins github.com/containernetworking/plugins /plugins/main/bridge
macvlan                  cni-plugins github.com/containernetworking/plugins /plugins/main/macvlan
ipvlan                   cni-plugins github.com/containernetworking/plugins /plugins/main/ipvlan
host-local               cni-plugins github.com/containernetworking/plugins /plugins/ipam/host-local
kube-proxy               cluster     k8s.io/kubernetes                      /cmd/kube-proxy'
multus='
multus                   multus      gopkg.in/k8snetworkplumbingwg/multus-cni.v4 /cmd/multus'
conformance='
ginkgo                   cluster     github.com/onsi/ginkgo/v2              /ginkgo
e2e.test                 cluster     k8s.io/kubernetes                      ./e2e
network-policy-api.test  network-policy-api sigs.k8s.io/network-policy-api  ./'
metallb='
metallb-controller       metallb     go.universe.tf/metallb                 /controller
metallb-speaker          metallb     go.universe.tf/metallb                 /speaker'

# The versions are those that the go.mod files require.
required() { sed -n "s|^\(require\)\{0,1\}[[:space:]]*$2 \(v[0-9][^ ]*\).*|\2|p" "$here/$1/go.mod" | head -n 1; }
kubernetes_version=$(required cluster k8s.io/kubernetes)
go_needed=$(sed -n 's/^go //p' "$here/cluster/go.mod")
older_versions='1.29.4 1.30.3 1.31.4 1.32.3 1.33.4 1.34.3'
# Fetched as a Go module when the installed go is too old. Any release from $go_needed on will do.
go_toolchain=go1.26.8

output=${OVNBRIDGE_CACHE:-$HOME/.cache/ovnbridge}/kubernetes/$kubernetes_version

say() { echo "kubernetes/build.sh: $*"; }
die() { say "$*" >&2; exit 1; }

selected=
for version in $older_versions "${kubernetes_version#v}"; do
    case ${OVNBRIDGE_KUBERNETES:-} in '' | "${version%.*}") selected=$version ;; esac
done
[ -n "$selected" ] ||
    die "OVNBRIDGE_KUBERNETES=$OVNBRIDGE_KUBERNETES is not available: give 1.MINOR of $older_versions or ${kubernetes_version#v}"
selected_output=${output%/*}/v$selected
older_nodes=${output%/*}/older-nodes
is_older() { [ "$selected_output" != "$output" ]; }

if is_older; then
    control_plane=$(echo "$control_plane" | grep '^etcd ')  # conda-forge's is older than Kubernetes recommends
    # No package has agnhost, which takes minutes to build. So it comes with the next level.
    multus=$(printf '%s\n' "$multus"; echo "$nodes" | grep '^agnhost ')
    nodes=
fi
case ${1:-} in nodes | multus | conformance) has_nodes=yes ;; *) has_nodes= ;; esac

case ${1:-} in
    --print) echo "$selected_output"; exit 0 ;;
    '') wanted=$control_plane ;;
    nodes) wanted=$control_plane$nodes ;;
    multus) wanted=$control_plane$nodes$multus ;;
    conformance) wanted=$control_plane$nodes$multus$conformance ;;
    metallb) wanted=$control_plane$metallb ;;
    *) die "unknown argument $1: nodes, multus, conformance, metallb or --print" ;;
esac
mkdir -p "$output"

# present NAME FOLDER MODULE: the binary is there, made from the version of the module that we want. With -trimpath a binary
# names its source files by module and version.
present() { [ -x "$output/$1" ] && grep -aqF "$3@$(required "$2" "$3")/" "$output/$1"; }

missing() {
    echo "$wanted" | while read -r name folder module package; do
        [ -z "$name" ] || present "$name" "$folder" "$module" || echo "$name $folder $module $package"
    done
}

# at_least HAVE WANT: compares dotted versions.
at_least() { [ "$(printf '%s\n%s\n' "$2" "$1" | sort -V | head -n 1)" = "$2" ]; }

# Prints the path of a go command that is new enough. Any go that knows modules can fetch a newer one, because toolchains are
# published as modules (and verified as such); Debian 12's 1.19 does. Only the executable bits get lost in the module's zip.
find_go() {
    installed=$(command -v go) || die "go is not installed (Debian: apt-get install golang-go; any version from 1.19 will do)"
    have=$(cd / && GOTOOLCHAIN=local "$installed" env GOVERSION | sed 's/^go//; s/[^0-9.].*//')
    if at_least "$have" "$go_needed"; then
        echo "$installed"
        return
    fi
    say "go $have is too old (go $go_needed is needed): fetching $go_toolchain as a Go module" >&2
    platform=$("$installed" env GOHOSTOS)-$("$installed" env GOHOSTARCH)
    # Outside a module, so that an old go need not understand our go.mod; -modcacherw because we set bits.
    report=$(cd / && GO111MODULE=on GOFLAGS=-modcacherw GOTOOLCHAIN=local \
        "$installed" mod download -json "golang.org/toolchain@v0.0.1-$go_toolchain.$platform") ||
        die "cannot fetch $go_toolchain: $report; install go $go_needed or newer and run this again"
    root=$(printf '%s\n' "$report" | sed -n 's/^[[:space:]]*"Dir": "\(.*\)",\{0,1\}$/\1/p')
    chmod -R u+w "$root/bin" "$root/pkg/tool"
    find "$root/bin" "$root/pkg/tool" -type f -exec chmod +x {} +
    [ -x "$root/bin/go" ] || die "$root holds no go command"
    echo "$root/bin/go"
}

# The versions that programs report, which Kubernetes' components compare with each other's.
version_flags() {
    number=${kubernetes_version#v}
    minor=${number#*.}
    for package in k8s.io/component-base/version k8s.io/client-go/pkg/version; do
        printf -- '-X %s.%s ' "$package" "gitVersion=$kubernetes_version" "$package" "gitMajor=${number%%.*}" \
            "$package" "gitMinor=${minor%%.*}" "$package" gitTreeState=clean
    done
    containerd=github.com/containerd/containerd/v2
    echo "-X $containerd/version.Version=$(required containerd $containerd)"
}

# build NAME FOLDER MODULE PACKAGE: a binary appears in the output directory complete or not at all.
build() {
    started=$(date +%s)
    say "building $1"
    case $4 in
        ./*) compile="test -c -vet=off" package=$4 ;;
        .) compile=build package=. ;;
        *) compile=build package=$3$4 ;;
    esac
    if [ "$3" = sigs.k8s.io/network-policy-api ]; then  # what its tests do by SCTP can be left out: see policy_test.go
        source=$(cd "$here/$2" && GOWORK=off "$go" mod download "$3" && GOWORK=off "$go" list -m -f '{{.Dir}}' "$3")
        changed=$output/.$1.$$.source
        cp -r "$source" "$changed" && chmod -R u+w "$changed"
        helper=conformance/utils/kubernetes/helper.go
        sed 's/^func PokeServer(.*{$/&\n\tif protocol == "sctp" \&\& WithoutSCTP {\n\t\treturn\n\t}/' "$source/$helper" >"$changed/$helper"
        printf '\nvar WithoutSCTP bool\n' >>"$changed/$helper"
        cp "$here/$2/go.sum" "$changed/own.sum"
        { cat "$here/$2/go.mod"; echo "replace $3 => $changed"; } >"$changed/own.mod"
        compile="$compile -modfile=$changed/own.mod"
    fi
    # shellcheck disable=SC2086  # `test -c …` is several words
    (cd "$here/$2" && GOWORK=off CGO_ENABLED=0 "$go" $compile -mod=readonly -trimpath -buildvcs=false \
        -tags grpcnotrace,no_btrfs,no_devmapper,no_zfs -ldflags "-s -w $(version_flags)" -o "$output/.$1.$$" "$package") ||
        { rm -f "$output/.$1.$$"; die "cannot build $1"; }
    if [ "$3" = sigs.k8s.io/network-policy-api ]; then  # what the tests are about is installed by whoever runs them
        install -m 644 "$changed"/config/crd/experimental/policy.*.yaml "$output"
        rm -r "$changed"
    fi
    mv "$output/.$1.$$" "$output/$1"
    present "$1" "$2" "$3" || die "$output/$1 is not of the version that go.mod requires"
    say "built $1 in $(($(date +%s) - started)) s"
}

# Two runs at once: the second waits, and then finds everything built.
exec 9>"$output/.lock"
flock 9

if is_older; then
    "$here/fetch.sh" conda-forge kubernetes-server=="$selected" "$selected_output" \
        kube-apiserver kube-controller-manager kube-scheduler kubelet kube-proxy
    # The tests and the manual use options that an old kubectl lacks, such as `wait --for=create`.
    "$here/fetch.sh" conda-forge kubernetes-client=="${older_versions##* }" "$selected_output" kubectl
fi

todo=$(missing)
if [ -n "$todo" ]; then
    go=$(find_go)
    # A GOROOT that somebody exported belongs to the installed go.
    [ "$go" = "$(command -v go)" ] || unset GOROOT
    # Not through a pipe, in whose subshell `die` would end nothing.
    while read -r name folder module package; do
        build "$name" "$folder" "$module" "$package" </dev/null
    done <<END
$todo
END
else
    say "nothing to build: Kubernetes v$selected is in $selected_output"
fi

# images FOLDER: they are made anew when their recipe or the programs in them change.
images() {
    recipe=$({ cat "$here"/images/* "$here/cluster/go.mod" "$here/coredns/go.mod"; find "$1" -name agnhost; } | cksum)
    if [ "$(cat "$1/images/recipe" 2>/dev/null)" != "$recipe" ]; then
        say "making container images"
        "$here/images/build.sh" "$1"
        echo "$recipe" > "$1/images/recipe"
    fi
}

# link FOLDER FILE…: gives a folder a link to each of the files that exists.
link() {
    folder=$1
    shift
    for file; do
        [ ! -e "$file" ] || ln -sfr -t "$folder" "$file"
    done
}

if ! is_older; then
    [ -z "$has_nodes" ] || images "$output"
    exit 0
fi
echo "$wanted" | while read -r name _; do link "$selected_output" "$output/$name"; done
link "$selected_output" "$output"/policy.*.yaml
if [ -n "$has_nodes" ]; then
    "$here/fetch.sh" debian containerd "$older_nodes" containerd containerd-shim-runc-v2 ctr
    "$here/fetch.sh" conda-forge cni-plugins==1.3.0 "$older_nodes" loopback portmap bridge macvlan ipvlan host-local
    "$here/fetch.sh" conda-forge coredns==1.8.4 "$older_nodes" coredns
    link "$older_nodes" "$output/agnhost"
    images "$older_nodes"
    link "$selected_output" "$older_nodes"/*
fi
