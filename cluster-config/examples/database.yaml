# PostgreSQL with a disk of its own: the rows outlive the Pod and restarts of its node. Needs a container engine.
#
#   kubectl apply -f cluster-config/examples/database.yaml
#   kubectl rollout status statefulset/database
#   kubectl exec database-0 -- psql -U postgres -c 'create table visits (at timestamptz default now())'
#   kubectl delete pod database-0
#   kubectl exec database-0 -- psql -U postgres -c 'table visits'
apiVersion: v1
kind: Secret
metadata:
  name: database
stringData:
  # Choose your own.
  password: change-me
---
# Gives each Pod a name: database-0.database.
apiVersion: v1
kind: Service
metadata:
  name: database
spec:
  clusterIP: None
  selector:
    app: database
  ports:
    - name: postgres
      port: 5432
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: database
spec:
  serviceName: database
  replicas: 1
  selector:
    matchLabels:
      app: database
  template:
    metadata:
      labels:
        app: database
    spec:
      containers:
        - name: postgres
          image: postgres:16
          ports:
            - name: postgres
              containerPort: 5432
          env:
            - name: POSTGRES_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: database
                  key: password
            # Below the mount, which may hold a lost+found.
            - name: PGDATA
              value: /var/lib/postgresql/data/pgdata
          readinessProbe:
            exec:
              # Over TCP, since a temporary server answers on the socket during the first start.
              command: [pg_isready, -h, localhost, -U, postgres]
            periodSeconds: 5
            timeoutSeconds: 5
          volumeMounts:
            - name: data
              mountPath: /var/lib/postgresql/data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
