/** Tests what the node derives about a container that it finds in the engine. */
import test from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import type { RuntimeContainerState } from '#src/base/ports/runtime.ts';
import { trackContainer } from '#src/kubelet/pod/tracked.ts';

const SPEC = { name: 'init', image: 'app' };
const exited = (id: string, attempt: number): RuntimeContainerState => ({
  id,
  sandboxId: 'stopped',
  podUid: 'uid',
  name: SPEC.name,
  attempt,
  state: 'exited',
  image: SPEC.image,
  imageId: '',
  createdAtMs: attempt,
  exitCode: 0,
  labels: {},
});

for (const [containers, previous] of [
  [[exited('last', 0)], undefined],
  [[exited('first', 0), exited('last', 1)], 'first'],
] as const)
  test(`the last of ${containers.length} attempts in a stopped sandbox is not its own predecessor`, (t) => {
    const state = { terminated: { exitCode: 0, containerID: 'docker://last' } };
    const status = { ...SPEC, state, imageID: '', ready: true, restartCount: containers.length - 1 };
    const pod: Pod = { metadata: { name: 'p' }, status: { phase: 'Failed', initContainerStatuses: [status] } };
    const listing = { takenAtMs: 0, sandboxes: [], containers: [...containers] };
    const tracked = trackContainer(SPEC, 'init', {
      pod,
      sandboxId: undefined,
      listing,
      stops: { of: () => undefined },
    });
    t.deepEqual([tracked.current?.id, tracked.previous?.id], ['last', previous]);
  });
