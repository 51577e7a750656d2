# Dask's operator, unchanged. Before the first run, in this folder:
#   pip install dask-kubernetes==2026.3.0
#   cp -r "$(pip show dask-kubernetes | sed -n 's/^Location: //p')"/dask_kubernetes/operator/deployment/helm/*/crds dask-crds
#
# The story has 13 or 14 writes and about 80 places for faults. A crash after each write and two other places were played, with a
# `patience` of 6 to 8 s:
# - The phase depends on a race: the Service's handler sets Running, and the handler that creates the components sets Pending. A crash
#   after 'create services simple-scheduler' has left it at Pending. On a busy machine, so did the runs without faults; seven of 13
#   crashes then ended at Running, and differed in nothing else.
# - A second instance before the creation of the worker's Deployment creates two for `replicas: 1`. The operator counts and then
#   creates under a random name, and its lock is in one process. Nothing removed the second one.
# - A lost answer to that creation made no second worker. Only kopf's notes on its pending retry differed.
name: dask
question: Does a DaskCluster get the same scheduler and workers under faults?
controller: { run: [kopf, run, --standalone, --all-namespaces, -m, dask_kubernetes.operator.controller] }
setup: dask-crds
story:
  - apply:
      apiVersion: kubernetes.dask.org/v1
      kind: DaskCluster
      metadata: { name: simple }
      spec:
        worker:
          replicas: 1
          spec: { containers: [{ name: worker, image: dask }] }
        scheduler:
          spec: { containers: [{ name: scheduler, image: dask }] }
          service:
            type: ClusterIP
            selector: { dask.org/cluster-name: simple, dask.org/component: scheduler }
            ports: [{ name: tcp-comm, protocol: TCP, port: 8786 }]
quiet: 1s
# kopf repeats a failed handler after a minute.
patience: 70s
