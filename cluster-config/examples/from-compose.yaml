# The Compose file of docs/migrating.md as manifests: a site with uploads, PostgreSQL, Redis and a nightly job.
# It needs your own image, and a certificate:
#
#   docker build -t site:1 . && docker save site:1 -o site.tar && kontiki image load site.tar
#   kubectl create secret tls site-tls --cert site.crt --key site.key
#   kubectl apply -f cluster-config/examples/from-compose.yaml
apiVersion: v1
kind: ConfigMap
metadata: { name: site }
data:
  DB_HOST: db
  DB_NAME: postgres
  DB_USER: site
  REDIS_HOST: redis
---
apiVersion: v1
kind: Secret
metadata: { name: db }
stringData:
  # Choose your own. PostgreSQL reads it only at its first start.
  password: change-me
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: uploads }
spec:
  storageClassName: replicated
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: 1Gi } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  replicas: 1
  # Only one node at a time mounts the uploads. Without that claim, remove this line for rollouts without a pause.
  strategy: { type: Recreate }
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web, part-of: site } }
    spec:
      # Otherwise each Service would set variables, such as DB_PORT=tcp://ADDRESS:5432.
      enableServiceLinks: false
      securityContext: { runAsUser: 1000, fsGroup: 1000 }
      initContainers:
        # Replaces depends_on: the site starts when the database answers and has its tables.
        - name: migrate
          image: site:1
          args: [migrate]
          envFrom: [{ configMapRef: { name: site } }]
          env: [{ name: DB_PASSWORD, valueFrom: { secretKeyRef: { name: db, key: password } } }]
      containers:
        - name: web
          image: site:1
          args: [serve]
          envFrom: [{ configMapRef: { name: site } }]
          env: [{ name: DB_PASSWORD, valueFrom: { secretKeyRef: { name: db, key: password } } }]
          ports: [{ name: http, containerPort: 8000 }]
          readinessProbe: { httpGet: { path: /healthz, port: 8000 }, periodSeconds: 3, timeoutSeconds: 5 }
          # The old Pod of a rollout keeps answering until every proxy has learned that it is leaving.
          lifecycle: { preStop: { sleep: { seconds: 3 } } }
          resources: { requests: { cpu: 20m, memory: 64Mi }, limits: { memory: 256Mi } }
          volumeMounts: [{ name: uploads, mountPath: /app/uploads }]
      volumes: [{ name: uploads, persistentVolumeClaim: { claimName: uploads } }]
---
apiVersion: v1
kind: Service
metadata: { name: web }
spec:
  selector: { app: web }
  ports: [{ name: http, port: 80, targetPort: 8000 }]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: site
  annotations: { nginx.ingress.kubernetes.io/proxy-body-size: 50m }
spec:
  ingressClassName: kontiki
  tls: [{ hosts: [site.example], secretName: site-tls }]
  rules:
    - host: site.example
      http:
        paths: [{ path: /, pathType: Prefix, backend: { service: { name: web, port: { number: 80 } } } }]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: db }
spec:
  # It has copies on two machines, and is in the scheduled backups. The default class, local-path, has neither.
  storageClassName: replicated
  accessModes: [ReadWriteOnce]
  resources: { requests: { storage: 1Gi } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: db }
spec:
  replicas: 1
  # Two servers must never have the same files.
  strategy: { type: Recreate }
  selector: { matchLabels: { app: db } }
  template:
    metadata: { labels: { app: db, part-of: site } }
    spec:
      containers:
        - name: db
          image: postgres:16
          env:
            - { name: POSTGRES_USER, value: site }
            - { name: POSTGRES_PASSWORD, valueFrom: { secretKeyRef: { name: db, key: password } } }
            # The root of a volume may have lost+found, and PostgreSQL wants an empty folder.
            - { name: PGDATA, value: /var/lib/postgresql/data/pgdata }
          readinessProbe: { tcpSocket: { port: 5432 }, periodSeconds: 3, timeoutSeconds: 5 }
          volumeMounts: [{ name: data, mountPath: /var/lib/postgresql/data }]
      volumes: [{ name: data, persistentVolumeClaim: { claimName: db } }]
---
apiVersion: v1
kind: Service
metadata: { name: db }
spec:
  selector: { app: db }
  ports: [{ port: 5432 }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: redis }
spec:
  replicas: 1
  selector: { matchLabels: { app: redis } }
  template:
    metadata: { labels: { app: redis, part-of: site } }
    spec:
      containers:
        - name: redis
          image: redis:7
---
apiVersion: v1
kind: Service
metadata: { name: redis }
spec:
  selector: { app: redis }
  ports: [{ port: 6379 }]
---
apiVersion: batch/v1
kind: CronJob
metadata: { name: nightly }
spec:
  schedule: '0 3 * * *'
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          containers:
            - name: nightly
              image: site:1
              args: [report]
              envFrom: [{ configMapRef: { name: site } }]
              env: [{ name: DB_PASSWORD, valueFrom: { secretKeyRef: { name: db, key: password } } }]
