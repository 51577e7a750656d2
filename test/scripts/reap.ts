/** Removes the leftovers of end-to-end runs that have died. .ci/run calls this script at its end. */
import { reap } from '#test/support/reap.ts';

reap();
