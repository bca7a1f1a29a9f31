# One image for nodes, workers and clients. docs/operators/containers.md explains it.
ARG BASE=python:3.14-slim

FROM ${BASE} AS python
# Debian drops a version when it mends the package, so none is pinned.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates curl tini \
    && rm -rf /var/lib/apt/lists/*

FROM python AS build
WORKDIR /source
RUN python3 -m venv /opt/uv && /opt/uv/bin/pip install --no-cache-dir uv==0.14.1
COPY . .
RUN UV_PROJECT_ENVIRONMENT=/opt/aios /opt/uv/bin/uv sync --no-cache --no-editable --compile-bytecode

FROM python
COPY --from=build /opt/aios /opt/aios
# A new volume gets the owner of the folder on which it is mounted.
RUN useradd --uid 1000 --create-home --home-dir /data aios && install -d -o aios -g aios /invitations
ENV PATH=/opt/aios/bin:$PATH
USER 1000
WORKDIR /data
# Nodes and Ray start many processes. tini collects those whose parent has ended.
ENTRYPOINT ["tini", "--"]
CMD ["aios", "--help"]
