# Dask's operator, unchanged. Before the first run, in this folder:
#   pip install dask-kubernetes==2026.3.0
#   cp -r "$(pip show dask-kubernetes | sed -n 's/^Location: //p')"/dask_kubernetes/operator/deployment/helm/*/crds dask-crds
name: dask
question: Does a DaskCluster get the same scheduler and workers under faults?
controller: { run: [kopf, run, --standalone, --all-namespaces, -m, dask_kubernetes.operator.controller] }
setup:
  - dask-crds/daskautoscaler.yaml
  - dask-crds/daskcluster.yaml
  - dask-crds/daskjob.yaml
  - dask-crds/daskworkergroup.yaml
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
