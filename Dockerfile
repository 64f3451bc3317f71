# The one image of ovnbridge, for all roles: `docker build .`, `podman build .` or `buildah bud .`, for any platform.
# `make image` builds the same without a container engine. Both read image/packages, image/choose-packages,
# image/apt-preferences, image/build-northd and requirements.lock.
# `--build-arg VARIANT=dpdk` builds the image of DPDK nodes.
FROM golang:1.26 AS plugins
COPY kubernetes/cni-plugins /source
WORKDIR /source
# Static programs: they run on the host, whose C library may be old or absent.
RUN for plugin in main/loopback meta/portmap main/macvlan main/ipvlan; do \
      CGO_ENABLED=0 go build -trimpath -ldflags="-s -w" -o /plugins/ "github.com/containernetworking/plugins/plugins/$plugin" || exit 1; \
    done

FROM debian:trixie-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends python3-pip python3-setuptools gcc libc6-dev make
COPY requirements.lock /source/
RUN pip install --no-deps --no-compile --require-hashes --target /site -r /source/requirements.lock
COPY . /source
RUN pip install --no-deps --no-compile --no-build-isolation --target /site /source && rm -rf /site/bin

FROM debian:trixie-slim AS packages
ARG OVN_SUITE
ARG VARIANT
COPY image/packages image/choose-packages image/choose-dpdk-packages /tmp/
COPY image/apt-preferences /etc/apt/preferences.d/ovnbridge
RUN sed -i 's/^Suites: trixie trixie-updates$/& sid/' /etc/apt/sources.list.d/debian.sources \
    && apt-get update \
    && packages=$(sh "/tmp/choose-${VARIANT:+$VARIANT-}packages" /tmp/packages) \
    && apt-get install -y --no-install-recommends $packages \
    && rm -rf /var/lib/apt/lists /var/cache/apt /tmp/*packages /usr/share/man /etc/openvswitch/conf.db \
    && find /usr/share/doc -type f ! -name copyright -delete

FROM packages AS northd
ARG PATCH_NORTHD
COPY image/build-northd image/northd.patch /source/
WORKDIR /work
RUN mkdir /patched && if [ "$PATCH_NORTHD" != no ]; then \
      sed -i 's/^Types: deb$/& deb-src/' /etc/apt/sources.list.d/debian.sources \
      && apt-get update \
      && apt-get install -y --no-install-recommends gcc automake libtool pkgconf dpkg-dev \
        libc6-dev libcap-ng-dev libssl-dev libunbound-dev \
      && ovn=$(dpkg-query --show --showformat='${source:Version}' ovn-central) \
      && ovs=$(dpkg-query --show --showformat='${source:Version}' openvswitch-switch) \
      && sh /source/build-northd "$ovn" "$ovs" /patched; \
    fi

FROM packages
COPY --from=northd /patched /
COPY --from=plugins /plugins /usr/lib/cni
COPY --from=build /site /usr/lib/python3/dist-packages
COPY --chmod=755 image/files /
# For /kube-ovn/common.sh. iproute2 depends on the package of setcap.
RUN cp /usr/bin/setpriv /kube-ovn/ \
    && setcap cap_net_bind_service,cap_net_admin,cap_net_raw,cap_sys_module,cap_sys_nice=p /kube-ovn/setpriv
RUN python3 -m compileall -q /usr/lib/python3/dist-packages || true
# No entry point: each workload names its command.
