# The Lignum image: logd, logctl and little else. See docs/operating/install.md.
#
#   docker build --tag lignum .        compiles the programs in a container (or: podman build)
#
# To use the programs of an earlier `./dev dist` instead, without downloading a base image:
#
#   server/deploy/image/stage.sh && docker build --build-arg STAGE=prebuilt --tag lignum .

ARG BASE=docker.io/library/debian:12
# The stage that provides /src/build/image: build or prebuilt.
ARG STAGE=build

# ./dev runs itself here on systems that it does not support. It then mounts build/, which would
# hide g++, CMake and Python, so it installs those on first use.
FROM ${BASE} AS dev
COPY --from=docker.io/mambaorg/micromamba:2.9.0 /bin/micromamba /usr/local/bin/
WORKDIR /src
COPY dev .python-version ./
RUN ./dev setup --yes --tools=

FROM dev AS build
COPY . .
RUN ./dev dist && server/deploy/image/stage.sh

# Docker's legacy builder also runs unused stages, so this one must not require build/image.
FROM scratch AS prebuilt
COPY . /src/

FROM ${STAGE} AS staged

FROM scratch AS final
LABEL org.opencontainers.image.title="Lignum" \
      org.opencontainers.image.description="A distributed log for application logs and events" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=staged /src/build/image/root/ /
# A new volume inherits the owner of /var/lib/lignum.
COPY --from=staged --chown=65532:65532 /src/build/image/state/ /var/lib/
# The data is in a subdirectory, because the root of a volume may contain lost+found.
ENV PATH=/usr/bin \
    HOME=/var/lib/lignum \
    LOGD_DATA=/var/lib/lignum/data \
    LOGD_LISTEN=0.0.0.0:7400
USER 65532:65532
VOLUME /var/lib/lignum
EXPOSE 7400 7402
HEALTHCHECK --interval=10s --timeout=5s --start-period=1m CMD ["logctl", "ready", "localhost"]
CMD ["logd"]
