/** The cordon of the fault `drain`, as 0.9.0 stores it. e2e/workload-faults.test.ts has the fault itself. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import { NODES } from '#src/api/resources.ts';
import { endAbandonedDrains } from '#src/node/faults/drain.ts';
import { apiFixture } from '#test/support/api-fixture.ts';

const DRAINED = JSON.parse(
  readFileSync(new URL('../../fixtures/node-drained-by-fault.json', import.meta.url), 'utf8'),
) as Node;

for (const [title, self, startId, unschedulable] of [
  ['is lifted by the next process of the node that set it', 'n1', 'a later start', undefined],
  ['is kept by the process that set it', 'n1', '76fba17d-fcde-4698-8866-9666c53cd752', true],
  ['is kept by other nodes', 'n3', 'a later start', true],
] as const)
  test(`a stored cordon ${title}`, async (t) => {
    const { admin: client, clock, log, run } = await apiFixture();
    await run(client.create(NODES, DRAINED));
    endAbandonedDrains({ client, clock, log, self, startId });
    await run(new Promise<void>((resolve) => void clock.after(1000, resolve)));
    t.is((await run(client.get<Node>(NODES, 'n2'))).spec?.unschedulable, unschedulable);
  });
