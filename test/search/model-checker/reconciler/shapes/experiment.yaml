name: shapes
controller: { reconcile: [go, run, .], run: [go, run, ., cluster] }
story:
  - apply: { apiVersion: v1, kind: ConfigMap, metadata: { name: a, labels: { note: a } } }
  - delete: ServiceAccount/a
faults: [kill, lost-answer]
variants:
  plain: {}
  deaf: { env: { SHAPE: deaf } }
  # No webhook runs on a cluster, so this one needs no defaults.
  forgetful: { env: { SHAPE: forgetful } }
  unstructured: { env: { SHAPE: unstructured } }
  cached: { env: { SHAPE: cached } }
  chance: { env: { SHAPE: chance } }
