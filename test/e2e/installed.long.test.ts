/**
 * Follows docs/first-week.md, docs/repair.md and docs/upgrade.md word for word, on three machines with a real systemd as process 1.
 * Read next: installed-steps.ts.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { needs } from '#test/support/needs.ts';
import { whyNoSystemdMachines } from '#test/support/systemd-machines.ts';
import { REPAIR, Site, TROUBLESHOOTING, UPGRADE, WEEK } from './installed-site.ts';
import { STEPS } from './installed-steps.ts';
import { Manual } from './manual-lines.ts';

const missing = whyNoSystemdMachines();

needs(missing ?? 'machines with systemd', missing === undefined)(
  'nodes installed with systemd keep one supervisor, one cluster and all data through every step of first-week.md, repair.md and upgrade.md',
  async (t) => {
    t.timeout(3_600_000);
    const site = await Site.create(t);
    const manual = new Manual();
    for (const step of STEPS) {
      const beganMs = performance.now();
      try {
        await step.run(site, manual);
        if (step.isPartial !== true) {
          await site.verify();
          await site.write();
        }
      } catch (error) {
        throw new Error(`${step.title}: ${errorMessageOf(error)}\n${await site.journals()}`, { cause: error });
      }
      t.log(`${step.title} (${Math.round((performance.now() - beganMs) / 1000)} s)`);
    }
    // These need a receiver and PostgreSQL, so first-database.long.test.ts runs them.
    for (const heading of ['Notifications', 'Its database']) manual.commands(WEEK, heading);
    for (const page of [WEEK, TROUBLESHOOTING, REPAIR, UPGRADE])
      t.deepEqual(manual.untaken(page), [], `every command of ${page} has a step`);
  },
);
