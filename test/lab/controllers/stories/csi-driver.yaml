controller: { builtIn: all }
setup:
  - apiVersion: storage.k8s.io/v1
    kind: CSINode
    metadata:
      name: pretended-1
      annotations:
        { csi.kontiki/controller: '{"disk.example.com":["create","attach","expand","snapshot","listSnapshots"]}' }
    spec: { drivers: [{ name: disk.example.com, nodeID: id-1 }] }
  - { apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: { name: disks }, provisioner: disk.example.com }
  - apiVersion: snapshot.storage.k8s.io/v1
    kind: VolumeSnapshotClass
    metadata: { name: snapshots }
    driver: disk.example.com
    deletionPolicy: Delete
story:
  - apply:
      - apiVersion: v1
        kind: PersistentVolumeClaim
        metadata: { name: data }
        spec: { storageClassName: disks, accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
      - apiVersion: v1
        kind: Pod
        metadata: { name: db }
        spec:
          containers: [{ name: main, image: app }]
          volumes: [{ name: data, persistentVolumeClaim: { claimName: data } }]
  - apply:
      apiVersion: snapshot.storage.k8s.io/v1
      kind: VolumeSnapshot
      metadata: { name: monday }
      spec: { volumeSnapshotClassName: snapshots, source: { persistentVolumeClaimName: data } }
  - delete: Pod/db
  - delete: VolumeSnapshot/monday
  - delete: pvc/data
