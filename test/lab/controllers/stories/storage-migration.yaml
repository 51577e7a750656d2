controller: { builtIn: all }
setup:
  - { apiVersion: v1, kind: LimitRange, metadata: { name: limits }, spec: { limits: [] } }
story:
  - apply:
      apiVersion: storagemigration.k8s.io/v1
      kind: StorageVersionMigration
      metadata: { name: limit-ranges }
      spec: { resource: { group: '', resource: limitranges } }
