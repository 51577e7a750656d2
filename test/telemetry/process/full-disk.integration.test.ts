/** Tests that a telemetry process that starts on a full disk still sends alerts. */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TelemetryClusterView } from '#src/telemetry/cluster/watch.ts';
import { createTelemetryProcess, type TelemetryProcess } from '#src/telemetry/process/process.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { eventually } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';

const DISK_BYTES = 2 * 1024 * 1024;

for (const isRestart of [true, false])
  needs('root who may mount', isPrivilegedRoot)(
    `a telemetry process that starts ${isRestart ? 'again' : 'for the first time'} on a full disk sends alerts`,
    async (t) => {
      const directory = mkdtempSync(join(tmpdir(), 'kt-full-'));
      t.teardown(() => rmSync(directory, { recursive: true }));
      execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${DISK_BYTES}`, 'kt-full', directory]);
      t.teardown(() => void execFileSync('umount', ['-l', directory]));
      let received = '';
      const receiver = createServer((request, response) => {
        void text(request).then((body) => response.end((received = body)));
      }).listen(0, '127.0.0.1');
      t.teardown(() => void receiver.close());
      await once(receiver, 'listening');
      const { clock, move } = byHand();

      async function start(): Promise<TelemetryProcess> {
        const telemetry = createTelemetryProcess({
          clock,
          directory,
          memoryBytesMax: Infinity,
          ended: () => undefined,
          send(message) {
            if (message.type !== 'ask') return;
            const { id } = message;
            const answer = { answers: [], away: [] };
            if (message.question === 'others') void telemetry.take({ type: 'answer', id, answer });
            else void telemetry.take({ type: 'fault', id, code: 'TEST', message: 'no node', retry: 'later' });
          },
        });
        const settings = { maxSizeMb: 16, maxAgeHours: 1 };
        await telemetry.take({ type: 'begin', nodeName: 'n1', version: 'v1', settings });
        return telemetry;
      }

      if (isRestart) {
        await (await start()).take({ type: 'end' });
        // On ext4 the block that rewriting this file frees goes to root's reserve. tmpfs has none.
        writeFileSync(join(directory, 'pid'), '');
      }
      t.throws(() => writeFileSync(join(directory, 'ballast'), Buffer.alloc(DISK_BYTES + 1)), { code: 'ENOSPC' });
      const telemetry = await start();
      t.teardown(() => telemetry.take({ type: 'end' }));
      const body: TelemetryClusterView = {
        targets: [],
        dropped: [],
        rules: [],
        settings: {
          ownRules: false,
          rules: [{ name: 'test', rules: [{ alert: 'Always', expr: 'vector(1)' }] }],
          alerts: [{ webhook: `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/` }],
        },
      };
      await telemetry.take({ type: 'ask', id: 1, question: 'metrics.use', body });
      await eventually('the alert', 60_000, async () => {
        move(5000);
        return received !== '';
      });
      t.regex(received, /"alertname":"Always"/);
    },
  );
