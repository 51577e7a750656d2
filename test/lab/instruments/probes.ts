/** Cores and rules that show whether an experiment's conditions reach code of the user. */
import type { Core, Letter, Start } from '#src/sim/cores/core.ts';
import createPaxos from '../../../cluster-config/experiments/cores/paxos.ts';

const JUMP_MS = 30 * 60_000;
/** Every simulated run begins at this time, and none of the table lasts for half an hour. */
const EPOCH_MS = Date.UTC(2026, 0, 1);

function requireSteadyClock(): void {
  if (Date.now() > EPOCH_MS + JUMP_MS) throw new Error('the wall clock jumped');
}

export function paxos(start: Start): Core {
  const core = createPaxos(start);
  const next = core.next.bind(core);
  core.next = () => {
    if (start.wall() !== Date.now()) throw new Error('the two wall clocks of a core differ');
    requireSteadyClock();
    return next();
  };
  return core;
}

export const rules = {
  sends(): boolean {
    requireSteadyClock();
    return true;
  },
};

/** Multi-Paxos whose messages are all called 'append', and have nothing else in common with Raft's. */
export function wrapped(start: Start): Core {
  const core = createPaxos(start);
  const next = core.next.bind(core);
  const receive = core.receive.bind(core);
  const wrap = (letters: Letter[] = []): Letter[] =>
    letters.map(({ to, message }) => ({ to, message: { type: 'append', batch: message } }));
  core.next = () => {
    const work = next();
    return work && { ...work, send: wrap(work.send), sendNow: wrap(work.sendNow) };
  };
  core.receive = (from, message) => receive(from, (message as { batch: unknown }).batch);
  return core;
}
