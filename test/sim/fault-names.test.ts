/** Tests that simulation cases recorded by earlier releases are loaded with the current fault names. */
import test from 'ava';
import { parseConsensusCase } from '#src/cli/sim/consensus.ts';
import { randomConsensusSimCase } from '#src/sim/consensus/run.ts';

test('former fault names in a recorded simulation case are translated to the current names', (t) => {
  const drawn = randomConsensusSimCase({ seed: 1, profile: 'calm', mutations: [] });
  const fault = { atMs: 1, nodes: ['n1', 'n2'], lastsMs: 5, amount: 0 };
  const kinds = ['cut-pair', 'wall-jump', 'no-streams', 'one-way', 'kill'];
  const recorded = {
    ...drawn,
    knobs: { ...drawn.knobs, weights: { 'cut-pair': 2, kill: 1 } },
    faults: kinds.map((kind) => ({ ...fault, kind })),
  };
  const { faults = [], knobs } = parseConsensusCase(recorded, 'the case');
  t.deepEqual(
    faults.map(({ kind }) => kind),
    ['cut', 'clock-jump', 'no-snapshots', 'one-way', 'kill'],
  );
  t.deepEqual(knobs.weights, { cut: 2, kill: 1 });
});
