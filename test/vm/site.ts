/** What the stories ask of site.yaml in the guest: that it answers, keeps its writes, and how long it pauses. */
import { connect } from 'node:net';
import { createInterface } from 'node:readline';
import type { ExecutionContext } from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import { type Guest, GUEST_IP, until } from './guest.ts';

const ANSWER_MS = 60_000;

/** Creates objects, and waits until all Pods are ready. */
export async function deploy(guest: Guest, manifest: string): Promise<void> {
  await guest.kubectl('create --validate=false -f -', manifest);
  await guest.kubectl('wait --for=condition=Available deploy --all --timeout=900s');
  await guest.kubectl('wait --for=condition=Ready pod --all --timeout=900s');
  await until('the site', () => visit(guest));
}

/** A Pod that runs one line of sh. It also starts while the node still reports the last shortage. */
export const podOf = (name: string, line: string, container: object = {}, spec: object = {}): string =>
  JSON.stringify({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name },
    spec: {
      restartPolicy: 'Never',
      tolerations: [{ operator: 'Exists' }],
      containers: [
        { name: 'main', image: 'load:1', imagePullPolicy: 'Never', command: ['sh', '-c', line], ...container },
      ],
      ...spec,
    },
  });

export const claimOf = (name: string): string =>
  JSON.stringify({
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { name },
    spec: {
      storageClassName: 'replicated',
      accessModes: ['ReadWriteOnce'],
      resources: { requests: { storage: '1Gi' } },
    },
  });

/** Waits until a Pod has failed, and returns the reason. */
export async function failureOf(guest: Guest, name: string): Promise<string> {
  await guest.kubectl(`wait --for=jsonpath={.status.phase}=Failed pod/${name} --timeout=900s`);
  const { status } = JSON.parse(await guest.kubectl(`get pod ${name} -o json`)) as Pod;
  return `${status?.reason ?? status?.containerStatuses?.[0]?.state?.terminated?.reason} ${status?.message ?? ''}`.trim();
}

/** Asks for the site from outside the guest. */
export async function visit({ ports }: Guest, timeoutMs = ANSWER_MS): Promise<boolean> {
  const answer = await fetch(`http://127.0.0.1:${ports.site}/`, {
    signal: AbortSignal.timeout(timeoutMs),
    headers: { connection: 'close' },
  });
  return (await answer.text()) === 'hello\n';
}

/** Has the ledger sync one block after another, and yields the number of each that it acknowledges. */
export async function* acknowledgedWrites({ ports }: Guest): AsyncGenerator<number> {
  const socket = connect(ports.ledger, '127.0.0.1').setTimeout(ANSWER_MS, () => socket.destroy(new Error('no answer')));
  try {
    socket.write('w');
    for await (const line of createInterface(socket)) {
      yield Number(line);
      socket.write('w');
    }
  } finally {
    socket.destroy();
  }
}

/** Returns the number of one more write. */
export const write = (guest: Guest): Promise<number> =>
  until('a write', async () => {
    for await (const number of acknowledgedWrites(guest)) return number;
    return undefined;
  });

/** Checks that the site answers, that the ledger has all writes up to `acknowledged`, and that `status` agrees. */
export async function verify(t: ExecutionContext, guest: Guest, acknowledged: number): Promise<void> {
  await until('the site', () => visit(guest));
  t.true((await write(guest)) > acknowledged, `the ledger has ${acknowledged} blocks`);
  t.regex(await guest.kubectl('logs deploy/ledger'), /^blocks=\d+ bad=0$/m);
  await until('a status without problems', async () => {
    const status = await guest.run('kontiki status');
    if (status.includes('PROBLEM')) throw new Error(status);
    return true;
  });
}

/** Visitors in the guest. Each prints 200 for each success. None needs a new process for that. */
const requests = (url: string): string =>
  `curl -sk --rate 5/s -m 30 -o /dev/null -w '%{stderr}%{http_code}\\n' '${url}?[1-999999]' 2>&1 >/dev/null`;
export const VISITORS = {
  site: requests(`http://${GUEST_IP}/`),
  api: requests(`https://${GUEST_IP}:6443/readyz`),
  writes: `{ exec 3<>/dev/tcp/${GUEST_IP}/30700; while echo >&3 && read -r _ <&3; do echo 200; read -rt 0.2 <&3; done; }`,
};
export const serviceVisitor = (ip: string): string =>
  requests(`http://${ip}/`).replace('-m 30', '-m 0.2 -H Connection:close');

/** Returns the longest time between two successes of each visitor during `act`, in seconds by the guest's clock. */
export async function pausesDuring(
  guest: Guest,
  act: () => Promise<unknown>,
  visitors: Record<string, string> = VISITORS,
): Promise<Record<string, number>> {
  const stamp = 'while read -r code; do [ "$code" = 200 ] && read -r now _ </proc/uptime && echo "$now"; done';
  const files = Object.keys(visitors).map((name) => `/run/visits-${name}`);
  const script = Object.values(visitors).map((line, at) => `${line} | ${stamp} >${files[at]} &\n`);
  const start = `rm -f /run/visits-*; cat >/run/visit; systemd-run -q --unit visitors bash /run/visit`;
  await guest.run(start, `${script.join('')}wait\n`);
  await until('the first visits', () => guest.run(files.map((file) => `test -s ${file}`).join(' && ')));
  await act();
  // The present time ends each list, so that a visitor that never succeeds again has a pause.
  const lists = await guest.run(`sleep 3; read -r now _ </proc/uptime; systemctl stop visitors
    for file in ${files.join(' ')}; do echo $(<$file) $now; done`);
  const longest = lists.split('\n').map((list) => {
    const times = list.split(' ').map(Number);
    return Number(Math.max(...times.map((time, at) => time - (times[at - 1] ?? time))).toFixed(2));
  });
  return Object.fromEntries(Object.keys(visitors).map((name, at) => [name, longest[at] ?? Infinity]));
}
