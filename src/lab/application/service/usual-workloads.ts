/** Selects the workloads into which the default faults are injected, if an experiment's file names no faults. */
import { type ApplicationWorkload, labelOfWorkload } from '#src/lab/manifests/workloads.ts';
import type { ApplicationFaultEntry } from '../fault-entries.ts';
import { type RunControl, runEndError } from '../run-control.ts';
import type { ApplicationRun, ApplicationTestbed } from '../testbed.ts';
import { findReachedWorkloads } from './blackouts.ts';
import { usualFaultsOf } from './usual-faults.ts';
import type { ServiceVisitors } from './visitors.ts';

export class UsualWorkloads {
  untested: NonNullable<ApplicationRun['untested']> = { unreached: [], leftOut: [] };
  /** Whether a blackout has shown for each of them that the visitors need it. */
  areShownNeeded = false;
  readonly #testbed: ApplicationTestbed;
  readonly #control: RunControl;
  readonly #rate: () => number;
  #workloads: ApplicationWorkload[] = [];

  constructor(testbed: ApplicationTestbed, control: RunControl, rate: () => number) {
    this.#rate = rate;
    this.#testbed = testbed;
    this.#control = control;
  }

  faults(): ApplicationFaultEntry[] {
    return usualFaultsOf(this.#workloads, this.#rate());
  }

  /** Returns why there is none. Repeat it until the application works, since an operator creates them one after another. */
  async find(): Promise<string | undefined> {
    const all = await this.#testbed.workloads();
    this.#workloads = all.filter(({ leftOut }) => leftOut === undefined);
    const leftOut = all.flatMap((one) => (one.leftOut === undefined ? [] : `${labelOfWorkload(one)} (${one.leftOut})`));
    this.untested = { unreached: [], leftOut };
    return this.#workloads.length > 0 ? undefined : leftOut.join(', ') || 'it has no Pod';
  }

  /** @throws those of RUN_END_CODES. */
  async keepThoseNeededBy(visitors: ServiceVisitors): Promise<void> {
    const { url } = visitors.spec;
    const all = this.#workloads;
    this.#control.show(`freezing each workload for a moment, to see which of them ${url} needs`);
    const host = { testbed: this.#testbed, control: this.#control, visitors };
    const { reached, isComplete } = await findReachedWorkloads(all, host);
    this.#workloads = reached;
    this.areShownNeeded = isComplete;
    const unreached = all.filter((one) => !this.#workloads.includes(one)).map(labelOfWorkload);
    this.untested = { ...this.untested, unreached };
    if (this.#workloads.length > 0) return;
    const answer = `${url} gives ${visitors.visits.at(-1)!.summary} also while each workload is frozen`;
    throw runEndError('nobody', `${answer}, so it does not reach the application; give a URL that does`);
  }
}
