/** Runs the commands of docs/volumes.md that make `replicated` the default and move a claim, then loses the claim's machine. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { eventually, kubectlPath, MAIN, PROJECT } from '#test/support/lab.ts';
import { createMachines, type Machine, whyNoMachines } from '#test/support/machines.ts';
import { needs } from '#test/support/needs.ts';

const page = readFileSync(join(PROJECT, 'docs/volumes.md'), 'utf8');
const commandsOf = (heading: string): string =>
  /^```sh\n(.*?)^```$/ms.exec(page.split(`### ${heading}\n`)[1] ?? '')?.[1] ?? 'false';

const DATABASE = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: db }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: db }
spec:
  strategy: { type: Recreate }
  selector: { matchLabels: { app: db } }
  template:
    metadata: { labels: { app: db } }
    spec:
      terminationGracePeriodSeconds: 1
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - { weight: 100, preference: { matchExpressions: [{ key: kubernetes.io/hostname, operator: In, values: [m2] }] } }
      containers: [{ name: db, image: 'busybox:1', command: [sleep, '3600'], volumeMounts: [{ name: data, mountPath: /data }] }]
      volumes: [{ name: data, persistentVolumeClaim: { claimName: db } }]
`;
const DOCKERFILE = 'FROM scratch\nCOPY bin /bin\n';
const missing = whyNoMachines();

needs(missing ?? '', missing === undefined)(
  'a claim that was moved as the manual says survives the loss of its machine',
  async (t) => {
    t.timeout(900_000);
    const machines = await createMachines();
    t.teardown(() => machines.close());
    const [first, second] = machines.all as [Machine, Machine];
    const folder = join(dirname(first.data), 'image');
    mkdirSync(folder);
    writeFileSync(join(folder, 'Dockerfile'), DOCKERFILE);
    async function shell(lines: string): Promise<string> {
      const tools = `kontiki() { ${process.execPath} ${MAIN} "$@"; }; kubectl() { ${kubectlPath} "$@"; }`;
      const script = `cd ${folder}; export KUBECONFIG=${first.data}/kubeconfig DOCKER_BUILDKIT=0; ${tools}\n${lines}`;
      const { code, stdout, stderr } = await first.exec('bash', '-e', '-o', 'pipefail', '-c', script);
      if (code !== 0) throw new Error(`${lines}\n${stdout}${stderr}`);
      return stdout;
    }
    const lossOfSecond = async () =>
      (JSON.parse(await shell('kubectl get --raw /ui/api/losses')) as { node: string }[]).find(
        ({ node }) => node === 'm2',
      );

    await shell(`mkdir bin; cp "$(command -v busybox)" bin; for name in sh cp cat sleep; do ln -s busybox bin/$name; done
    docker build -t busybox:1 .; docker save busybox:1 | kontiki image load -`);
    await machines.apply(DATABASE);
    await shell(
      `kubectl rollout status deployment/db; kubectl exec deployment/db -- sh -c 'echo order-1 >/data/orders'`,
    );
    t.like(await lossOfSecond(), {
      stuck: [{ kind: 'Deployment', name: 'db', why: 'the data of claim db is only on m2' }],
    });
    await shell(`kontiki backup schedule ${folder}/backups --key key --data ${first.data}`);
    t.regex(await shell('kontiki why pvc/db || true'), /WARNING .*only on node m2, and in no backup/);

    await shell(commandsOf('Make it the default'));
    const unnamed = DATABASE.split('---')[0]?.replace('name: db', 'name: new');
    t.is(
      await shell(`kubectl create --dry-run=server -o jsonpath={.spec.storageClassName} -f - <<EOF${unnamed}EOF`),
      'replicated',
    );
    await shell(`${commandsOf('Move a claim')}kubectl rollout status deployment/db`);
    await eventually('a second copy', 60_000, async () =>
      JSON.stringify(await lossOfSecond()).includes('"pods":1,"stuckPods":0'),
    );
    await second.powerOff();
    const orders = await eventually('the database on another machine', 60_000, () =>
      shell('kubectl exec deployment/db --request-timeout=10s -- cat /data/orders'),
    );
    t.is(orders, 'order-1\n');
  },
);
