/** A rejection that does not depend on the state of the store, and so needs no confirmation by a quorum. */
import { ApiError } from '#src/api/api-error.ts';

export class StateIndependentRejection extends ApiError {}
