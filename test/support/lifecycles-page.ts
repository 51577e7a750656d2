/** The text of docs/reference/lifecycles.md: a chart of every kind whose objects have a life, and the states of the others. */
import { chartOf, listOf } from '#actors/chart.ts';
import { indexMachine } from '#actors/job/life.ts';
import { containerMachine } from '#actors/container/container.ts';
import { podMachine } from '#actors/pod/pod.ts';
import { ordinalMachine } from '#actors/statefulset/life.ts';
import { controlPlane } from './control-plane.ts';

const INTRODUCTION = `# Lifecycles

\`kontiki actors\` shows which state the objects at work are in, \`kontiki why TYPE/NAME\` what one waits for. The charts on this page
are drawn from the state machines that the program follows; \`npx node test/scripts/charts.ts\` writes it.

## On the node

The kubelet leads each Pod, and each of its containers, through a sequence.
`;

const LEADER = `## On the leader

A controller looks at an object when something about it changed, and records its state. It waits to see its own writes
before it looks again (\`catchingUp\`), and retries refused writes after a delay (\`backingOff\`). So a new leader goes on
from whatever is stored.

Between two looks an object may pass through several states. A state that no arrows lead to is impossible: it is reported in the log as
an \`impossible transition\`, with the object, both states and the event, and the controller goes on from what it sees.
`;

const DUTIES = `## Duties

These objects have no lifecycle: any state may follow any other.
`;

export async function lifecyclesPage(): Promise<string> {
  const { controllers } = await controlPlane();
  const lives = controllers.lives().toSorted((a, b) => (a.kind < b.kind ? -1 : 1));
  controllers.close();
  const draw = (title: string, machine: Parameters<typeof chartOf>[0]): string =>
    `### ${title}\n\n\`\`\`mermaid\n${chartOf(machine)}\n\`\`\`\n`;
  return [
    INTRODUCTION,
    draw('Pod', podMachine),
    draw('Container', containerMachine),
    LEADER,
    ...lives.flatMap(({ kind, life: { machine } }) => (machine === undefined ? [] : [draw(kind, machine)])),
    draw('The Pod at an ordinal of a StatefulSet', ordinalMachine),
    draw('An index of an indexed Job', indexMachine),
    DUTIES,
    ...lives.flatMap(({ kind, life }) => (life.machine === undefined ? [`### ${kind}\n\n${listOf(life)}\n`] : [])),
  ].join('\n');
}
