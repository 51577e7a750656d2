/** Test objects for the dashboard's pages: healthy ones, failing ones, and text that attempts markup injection. */

export const OBJECTS = `
apiVersion: apps/v1
kind: Deployment
metadata: { name: web }
spec:
  replicas: 1
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web } }
    spec:
      containers:
        - { name: web, image: any, command: [sh, -c, "printf 'hello \\\\033[31mred\\\\033[0m <b>bold</b>\\\\n'; exec sleep 999"] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: huge }
spec:
  selector: { matchLabels: { app: huge } }
  template:
    metadata: { labels: { app: huge } }
    spec: { containers: [{ name: huge, image: any, resources: { requests: { cpu: '9000' } } }] }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: talker }
spec:
  replicas: 2
  selector: { matchLabels: { app: talker } }
  template:
    metadata: { labels: { app: talker } }
    spec:
      containers:
        - name: talker
          image: any
          command:
            - sh
            - -c
            - 'i=0; while [ $i -lt 150 ]; do i=$((i+1)); echo "old $i"; done; while true; do echo "{\\"level\\":\\"error\\",\\"msg\\":\\"late\\",\\"user\\":7}"; sleep 1; done'
          env: [{ name: COLOUR, valueFrom: { configMapKeyRef: { name: notes, key: colour } } }]
          readinessProbe: { exec: { command: ['true'] }, periodSeconds: 20 }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: many-1 }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: many-2 }
---
apiVersion: v1
kind: Secret
metadata: { name: key }
stringData: { password: swordfish }
---
apiVersion: v1
kind: ConfigMap
metadata: { name: notes }
data: { page: '<img src=x onerror="document.title=1">', colour: blue }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: writer }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit }
subjects: [{ kind: ServiceAccount, name: writer, namespace: default }]
---
apiVersion: v1
kind: Service
metadata: { name: lost }
spec: { selector: { app: nobody }, ports: [{ port: 80 }] }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: { name: shop }
spec:
  rules: [{ host: shop.example, http: { paths: [{ path: /, pathType: Prefix, backend: { service: { name: lost, port: { number: 80 } } } }] } }]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: closed }
spec: { podSelector: { matchLabels: { app: huge } }, ingress: [{ from: [{ podSelector: { matchLabels: { app: web } } }] }] }
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: boats.kontiki.example }
spec:
  group: kontiki.example
  names: { kind: Boat, plural: boats }
  scope: Namespaced
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema: { type: object, properties: { spec: { type: object, properties: { crew: { type: integer } } } } }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: waits }
spec: { accessModes: [ReadWriteOnce], storageClassName: nowhere, resources: { requests: { storage: 1Gi } } }
`;

/** A ConfigMap with one megabyte in a single entry. */
export const BIG = {
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name: 'big' },
  data: { text: 'a line of a long text\n'.repeat(45_000) },
};

/** A trace in the format of `kontiki lab trace --json`. */
export const TRACE = {
  format: 'kontiki-trace-1',
  title: 'a leader dies',
  members: ['n1', 'n2'],
  isCut: false,
  steps: [
    { type: 'message', atMs: 1, from: 'n1', to: 'n2', text: '<img src=x onerror="document.title=1">', arrivesMs: 2 },
    { type: 'fault', atMs: 5, text: 'power n1' },
    { type: 'state', atMs: 6, member: 'n1' },
  ],
};
