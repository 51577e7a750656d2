import { turn } from './turns.ts';

export default {
  // An election timeout as a user might write it who does not know `randomBelow` and wants members to take turns.
  electionWait: ({ electionTicks }: { electionTicks: number }): number =>
    electionTicks + Math.floor(Math.random() * electionTicks) + (Date.now() % 3) + (turn() % 7),
};
