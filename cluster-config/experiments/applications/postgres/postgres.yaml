# An image's first start may append to pg_hba.conf without a sync, and an early power cut then locks every client out.
apiVersion: v1
kind: ConfigMap
metadata: { name: postgres }
data:
  pg_hba.conf: |
    local all all trust
    host all all all scram-sha-256
---
apiVersion: v1
kind: Service
metadata: { name: postgres }
spec:
  selector: { app: postgres }
  ports: [{ port: 5432 }]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: postgres }
spec:
  serviceName: postgres
  selector: { matchLabels: { app: postgres } }
  template:
    metadata: { labels: { app: postgres } }
    spec:
      containers:
        - name: postgres
          image: postgres:16
          args: [-c, 'synchronous_commit=${SYNCHRONOUS_COMMIT}', -c, hba_file=/config/pg_hba.conf]
          env:
            - { name: POSTGRES_PASSWORD, value: experiment }
            - { name: PGDATA, value: /data/postgres }
          volumeMounts: [{ name: data, mountPath: /data }, { name: config, mountPath: /config }]
      volumes: [{ name: config, configMap: { name: postgres } }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 500Mi } } }
