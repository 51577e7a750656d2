/** The faults of a user's operator. They have the same names and meanings on a cluster and in the search. */
export const OPERATOR_FAULTS = [
  'kill',
  'lost-answer',
  'stale-state',
  'missed-state',
  'leader-change',
  'second-instance',
] as const;
export type OperatorFault = (typeof OPERATOR_FAULTS)[number];
