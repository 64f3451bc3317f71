# The one image of ovnbridge, for all roles: `docker build .`, `podman build .` or `buildah bud .`, for amd64 or arm64.
# The first stage runs `make image`, so the image has the locked files and nothing of that stage's base image.
# docs/develop/build.md explains the arguments. `--build-arg VARIANT=dpdk` builds the image of DPDK nodes.
FROM golang:1.26-trixie AS build
RUN apt-get update && apt-get install -y --no-install-recommends python3-venv automake libtool pkgconf dpkg-dev
ARG DEBIAN_MIRROR
ARG DEBIAN_SNAPSHOT
ARG OVN_SUITE
ARG PATCH_NORTHD
ARG VARIANT
COPY . /source
WORKDIR /source
RUN --mount=type=cache,target=/root/.cache/ovnbridge \
    make -f tools/setup.mk image && mv build/image/*/needed build/image/*/own /

FROM scratch
COPY --from=build /needed /
COPY --from=build /own /
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
# For /kube-ovn/common.sh. iproute2 depends on the package of setcap.
RUN setcap cap_net_bind_service,cap_net_admin,cap_net_raw,cap_sys_module,cap_sys_nice=p /kube-ovn/setpriv
# No entry point: each workload names its command.
