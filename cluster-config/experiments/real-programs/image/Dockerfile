# docker build -t kontiki-stores:1 .

# MinIO has withdrawn its images.
FROM mambaorg/micromamba AS conda
RUN micromamba create -y -p /tmp/minio -c conda-forge minio-server=2025.01.20.14.49.07

FROM debian:bookworm
RUN apt-get update && apt-get install -y --no-install-recommends python3-pip python3-plyvel python3-lmdb python3-kazoo zookeeper
RUN pip install --break-system-packages duckdb==2.0.1
COPY --from=conda /tmp/minio/bin/minio /usr/local/bin/
