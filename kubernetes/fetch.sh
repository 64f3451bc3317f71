#!/bin/sh
# fetch.sh conda-forge|debian PACKAGE FOLDER PROGRAM…: puts programs of a package into a folder, unless they are there.
set -eu
origin=$1 package=$2 folder=$3
shift 3

complete=yes
for program; do
    [ -x "$folder/$program" ] || complete=
done
[ -z "$complete" ] || exit 0

if [ "$origin" = conda-forge ] && ! command -v micromamba > /dev/null; then
    echo "kubernetes/fetch.sh: micromamba is not installed. Install it, or unset OVNBRIDGE_KUBERNETES to build the newest version" >&2
    exit 1
fi
echo "kubernetes/fetch.sh: taking $package from $origin"
mkdir -p "$folder"
work=$(mktemp -d "$folder/.fetch.XXXXXX")
trap 'rm -rf "$work"' EXIT
if [ "$origin" = conda-forge ]; then
    micromamba create --yes --quiet --override-channels --channel conda-forge --prefix "$work/usr" "$package"
else
    (cd "$work" && apt-get -qq -o APT::Sandbox::User=root download "$package" && dpkg-deb -x ./*.deb .)
fi
for program; do
    mv "$(find "$work/usr" -type f -executable -name "$program" -print -quit)" "$folder"
done
