/** The shipped experiments on services, and `lab try` with a URL. The engine must have redis:7, or be able to pull it. */
import { readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { installPackage, npmPath } from '#test/support/installed-package.ts';
import { canMakeFullLab, createLab, FULL_LAB } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { canRunUnprivileged, READABLE_CHECKOUT } from '#test/support/privileges.ts';
import { checkServiceTwins } from '#test/support/service-twins.ts';

const isPossible = canMakeFullLab() && hasEngine() && missingHere() === undefined;
const serially = (also = '', isThere = true) =>
  needs(`${FULL_LAB}, ${ENGINE}, FUSE and loop devices${also}`, isPossible && isThere, { serial: true });

for (const [name, cause] of Object.entries({
  readiness: 'no-probe: failed requests after rollout deployment/web',
  shutdown: 'abrupt: failed requests after rollout deployment/web',
  timeout: 'no-timeout: slow requests after slow-link statefulset/db',
}))
  serially()(`the twins '${name}' get different verdicts`, (t) => checkServiceTwins(t, name, cause));

serially(`, npm, ${READABLE_CHECKOUT}`, npmPath !== undefined && canRunUnprivileged())(
  'one command tries a site with a database, from the installed package and without root',
  async (t) => {
    t.timeout(30 * 60_000);
    const lab = await createLab({ runtime: 'docker', user: 'nobody' });
    t.teardown(() => lab.close());
    const { app } = await installPackage(lab);
    const socket = process.env['DOCKER_HOST']?.replace('unix://', '') ?? '/var/run/docker.sock';
    const asNobody = ['--reuid=65534', '--regid=65534', `--groups=${statSync(socket).gid}`, '--no-new-privs'];
    const folder = dirname(lab.data);
    const kontiki = ['env', '-C', folder, process.execPath, join(app, 'node_modules/.bin/kontiki')];
    const words = 'lab try cluster-config/experiments/services/site http://web/ --html report.html'.split(' ');
    const beganMs = performance.now();
    const { stdout, stderr } = await lab.exec('setpriv', ...asNobody, ...kontiki, ...words);
    t.log(stderr, stdout, `${Math.round((performance.now() - beganMs) / 1000)} s`);
    t.regex(
      stdout,
      /^ +✔ +\d+ delete deployment\/web [^]*^ +✘ +\d+ delete statefulset\/db [^]*^ +✔ +\d+ rollout deployment\/web /m,
    );
    t.is(stdout.match(/^ +[✔✘] +\d+ /gm)?.length, 9);
    t.regex(stdout, /statefulset\/db: it keeps its own data/);
    t.regex(readFileSync(join(folder, 'try-web/experiment.yaml'), 'utf8'), /url: http:\/\/web\//);
    t.regex(
      readFileSync(join(folder, 'report.html'), 'utf8').split('<pre>')[0]!,
      /<svg.*>1 delete web<.*Latency.*Errors[^]*<table/,
    );
  },
);
