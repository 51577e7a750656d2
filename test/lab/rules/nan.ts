/** A rule whose election timeout is NaN because of a misspelled field name. */
export default {
  electionWait: (member: { electionTick?: number }): number => Math.round(member.electionTick! * 2),
};
