/** A Raft rule that throws only in members that join later. Such members occur only in runs with random faults. */
export default {
  electionWait({ id, voters, electionTicks, randomBelow }: Member): number {
    if (!voters.includes(id)) throw new Error('it knows voters only');
    return electionTicks + randomBelow(electionTicks);
  },
};

interface Member {
  id: string;
  voters: readonly string[];
  electionTicks: number;
  randomBelow: (bound: number) => number;
}
