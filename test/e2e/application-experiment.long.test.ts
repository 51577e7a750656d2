/** `kontiki lab run` on a tiny real server, whose only setting is whether it syncs before it answers. */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { canMakeFullLab, createLab, FULL_LAB } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const SERVER = `const fs = require('fs'); const folder = process.env.KONTIKI_VOLUME_DATA;
const file = fs.openSync(folder + '/numbers', 'a'); fs.fsyncSync(fs.openSync(folder));
require('http').createServer(({ url }, response) => {
  if (url === '/') return response.end(fs.readFileSync(folder + '/numbers', 'utf8').replaceAll('\\0', ''));
  fs.writeSync(file, url.slice(1).padEnd(7) + '\\n');
  if (\${SYNCS}) fs.fsyncSync(file);
  response.end();
}).listen(80, () => console.log('listening'));`;

const MANIFESTS = [
  { kind: 'Service', spec: { selector: { app: 'db' }, ports: [{ port: 80 }] } },
  {
    kind: 'PersistentVolumeClaim',
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '50Mi' } } },
  },
  {
    kind: 'Pod',
    spec: {
      volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'db' } }],
      containers: [
        {
          name: 'db',
          image: 'none',
          command: [process.execPath, '-e', SERVER],
          volumeMounts: [{ name: 'data', mountPath: '/data' }],
        },
      ],
    },
  },
].map((object) => ({ apiVersion: 'v1', metadata: { name: 'db', labels: { app: 'db' } }, ...object }));

// The file system's own journal commit could save the writes just before one cut, but hardly before each of five.
const EXPERIMENT = `
application: { apply: db.json }
client: { image: none, write: 'curl -fsS $DB_SERVICE_HOST/$N', read: 'curl -fsS $DB_SERVICE_HOST' }
faults: [{ kind: power, target: app=db, times: 5 }]
variants: [{ name: syncs, values: { SYNCS: 1 } }, { name: lazy, values: { SYNCS: 0 } }]
`;

needs(`${FULL_LAB}, FUSE and loop devices`, canMakeFullLab() && missingHere() === undefined)(
  'a server that syncs passes a power cut, and one that does not fails with its lost writes and logs',
  async (t) => {
    // Without an engine, the Pods are processes and need no image.
    const lab = await createLab({ runtime: 'process', env: { DOCKER_HOST: 'unix:///nonexistent' } });
    t.teardown(() => lab.close());
    const at = (name: string): string => join(dirname(lab.data), name);
    writeFileSync(at('db.json'), JSON.stringify({ apiVersion: 'v1', kind: 'List', items: MANIFESTS }));
    writeFileSync(at('db.yaml'), EXPERIMENT);
    const safe = await lab.tool('lab', 'run', at('db.yaml'), '--variant', 'syncs', '--times', '1');
    const unsafe = await lab.tool(
      'lab',
      'run',
      at('db.yaml'),
      '--variant',
      'lazy',
      '--junit',
      at('junit.xml'),
      '--findings',
      at('findings'),
    );
    t.regex(safe.stdout, /^✔ db, syncs: 0 of \d+ acknowledged writes lost in 1 fault;/m);
    t.regex(
      unsafe.stdout,
      /^✘ db, lazy: \d+ of \d+ acknowledged writes lost after fault \d \(power db\): \d+[^]*db restarts/m,
    );
    t.regex(
      execFileSync('tar', ['-xOf', at('findings/db-lazy-seed-1/db.data.tar'), './numbers'], { encoding: 'utf8' }),
      /^\d+ +$/m,
    );
    t.deepEqual([safe.code, unsafe.code], [0, 1]);
    t.regex(readFileSync(at('junit.xml'), 'utf8'), /name="fault \d: power db"><failure [^]*db \| listening/);
  },
);
