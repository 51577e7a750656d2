/** Kills one of Kontiki's own processes during an experiment on an application that does nothing wrong. */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { background, canMakeFullLab, createLab, eventually, FULL_LAB, type Lab, MAIN } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

/** Each part with its command line, and with the words that must name it. */
const PARTS = {
  'the node process': [/ server .*\/n1\b/, /the node process .*does not answer/],
  "another node's process": [/ server .*\/n2\b/, /the node process .*does not answer/],
  'the volume process': [/ volumes \//, /on node n1, the volume process (has exited|does not answer)/],
  'the process that keeps the cluster': [/ test-cluster$/, /the process 'test-cluster'/],
  "the client's shell": [/^sh$/, /the client's shell for 'write'/],
  'the shell of a fault': [/ kontiki-fault /, /its shell was ended by SIGKILL/],
  'the process that delays packets': [/delay-line/, /the process that delays its packets ended with SIGKILL/],
} satisfies Record<string, [RegExp, RegExp]>;
export type InstrumentPart = keyof typeof PARTS;
export const INSTRUMENT_PARTS = Object.keys(PARTS) as InstrumentPart[];

const MANIFESTS = `
{ apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: data }, spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 50Mi } } } }
---
apiVersion: v1
kind: Pod
metadata: { name: db }
spec:
  terminationGracePeriodSeconds: 0
  containers: [{ name: db, image: none, command: [sleep, '900'], volumeMounts: [{ name: data, mountPath: /data }] }]
  volumes: [{ name: data, persistentVolumeClaim: { claimName: data } }]
`;

/** The numbers are kept on this machine. The file `down` then makes every write fail, which alone would be an outage. */
const experimentOf = (nodes: number): string => `
application: { apply: db.yaml, nodes: ${nodes} }
client: { write: sleep 0.2; test ! -e down && echo $N >>numbers, read: cat numbers }
faults: { kind: delay, target: pod/db, for: 20s }
expect: { outage: 100ms, recovery: 1s }
`;

/** Only processes that this lab has started. */
function pidsIn(lab: Lab, commandLine: RegExp): number[] {
  const lines = execFileSync('ps', ['-e', '-ww', '-o', 'pid=,args='], { encoding: 'utf8', maxBuffer: 2 ** 26 });
  return [...lines.matchAll(/^ *(\d+) (.*)$/gm)].flatMap(([, pid, args]) => {
    try {
      return commandLine.test(args!) && readFileSync(`/proc/${pid}/environ`, 'utf8').includes(`KONTIKI_LAB=${lab.id}\0`)
        ? Number(pid)
        : [];
    } catch {
      return []; // The process has exited.
    }
  });
}

export function testFailingInstrument(part: InstrumentPart): void {
  const [commandLine, named] = PARTS[part];
  const withLab = needs(`${FULL_LAB}, FUSE and loop devices`, canMakeFullLab() && missingHere() === undefined, {
    serial: true,
  });
  withLab(`an experiment in which ${part} is killed is not judged, and names it`, async (t) => {
    t.timeout(10 * 60_000);
    // Without an engine, the Pods are processes and need no image.
    const lab = await createLab({ runtime: 'process', env: { DOCKER_HOST: 'unix:///nonexistent' } });
    t.teardown(() => lab.close());
    const folder = dirname(lab.data);
    writeFileSync(join(folder, 'db.yaml'), MANIFESTS);
    writeFileSync(join(folder, 'e.yaml'), experimentOf(part === "another node's process" ? 2 : 1));
    const run = background(
      lab,
      'env',
      `TMPDIR=${folder}`,
      process.execPath,
      MAIN,
      'lab',
      'run',
      join(folder, 'e.yaml'),
    );
    await eventually('the fault begins', 60_000, () =>
      Promise.resolve(/lasts for|not judged|mistake/.test(run.output())),
    );
    const pids = pidsIn(lab, commandLine);
    t.not(pids.length, 0, run.output());
    for (const pid of pids) process.kill(pid, 'SIGKILL');
    writeFileSync(join(folder, 'down'), '');
    t.is(await run.exited, 3, run.output());
    t.regex(run.output(), new RegExp(`^\\? e: not judged: a part of Kontiki has failed: .*${named.source}`, 'm'));
  });
}
