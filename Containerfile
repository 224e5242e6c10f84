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

# The toolchain. ./dev runs itself here on systems that it does not support.
FROM ${BASE} AS dev
WORKDIR /src
COPY dev ./
RUN ./dev setup --yes

FROM dev AS build
RUN apt-get update -qq && apt-get install -qq --yes --no-install-recommends ca-certificates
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
