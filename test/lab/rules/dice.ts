import { turn } from './turns.ts';

export default {
  // An election timeout rule as written by a user who does not know `randomBelow` but wants members to time out at
  // different times.
  electionWait: ({ electionTicks }: { electionTicks: number }): number =>
    electionTicks + Math.floor(Math.random() * electionTicks) + (Date.now() % 3) + (turn() % 7),
};
