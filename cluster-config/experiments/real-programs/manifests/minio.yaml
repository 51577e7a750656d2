apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: { name: xfs }
provisioner: replicated.kontiki
volumeBindingMode: WaitForFirstConsumer
parameters: { csi.storage.k8s.io/fstype: xfs }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data }
spec: { storageClassName: xfs, accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
---
apiVersion: v1
kind: Service
metadata: { name: app }
spec: { selector: { app: minio }, ports: [{ port: 9000 }] }
---
apiVersion: v1
kind: Pod
metadata: { name: minio, labels: { app: minio } }
spec:
  volumes: [{ name: data, persistentVolumeClaim: { claimName: data } }]
  containers:
    - name: minio
      image: kontiki-stores:1 # built from ../image
      command: [minio, server, /data]
      env: [{ name: MINIO_UPDATE, value: 'off' }]
      volumeMounts: [{ name: data, mountPath: /data }]
