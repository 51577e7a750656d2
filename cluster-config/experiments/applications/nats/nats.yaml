apiVersion: v1
kind: ConfigMap
metadata: { name: nats }
data:
  nats.conf: |
    jetstream { store_dir: /data, sync_interval: "${SYNC_INTERVAL}" }
---
apiVersion: v1
kind: Service
metadata: { name: nats }
spec:
  selector: { app: nats }
  ports: [{ port: 4222 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: nats }
spec:
  serviceName: nats
  selector: { matchLabels: { app: nats } }
  template:
    metadata: { labels: { app: nats } }
    spec:
      containers:
        - name: nats
          image: nats:2.10
          args: [--config, /config/nats.conf]
          volumeMounts: [{ name: data, mountPath: /data }, { name: config, mountPath: /config }]
      volumes: [{ name: config, configMap: { name: nats } }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 100Mi } } }
