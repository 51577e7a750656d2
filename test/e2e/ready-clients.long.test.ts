/** Each ready-made client of `lab try` on a real server. The engine must have the images that .ci/images builds. */
import { join } from 'node:path';
import type { ReadyClientName } from '#src/lab/application/ready-clients.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { canMakeFullLab, createLab, FULL_LAB } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const isPossible = canMakeFullLab() && hasEngine() && missingHere() === undefined;
const serially = needs(`${FULL_LAB}, ${ENGINE}, FUSE and loop devices`, isPossible, { serial: true });

const MARIADB = `options='--no-defaults --user=root --datadir=/data --innodb-log-file-size=8M'
test -d /data/mysql || mariadb-install-db $options --skip-test-db >/dev/null
echo "grant all on *.* to root@'%' identified by '$MYSQL_ROOT_PASSWORD';" >/tmp/init.sql
exec mariadbd $options --socket=/tmp/socket --skip-name-resolve --init-file=/tmp/init.sql --innodb-flush-log-at-trx-commit=0`;
const NGINX = `echo 'user root; daemon off; events {} http { server { root /data; dav_methods PUT; } }' >/tmp/conf
exec nginx -c /tmp/conf`;

/** None of them syncs a write. To find that, a client must write, and tell a complete read from one that is not. */
const SERVERS: Record<ReadyClientName, string[]> = {
  postgres: ['postgres:16', '/var/lib/postgresql/data', '--', '-c', 'synchronous_commit=off'],
  mysql: ['mariadb:10.11', '/data', '--', 'sh', '-ec', MARIADB],
  redis: 'redis:7 /data --set PASSWORD=secret -- redis-server --requirepass secret --appendonly yes'.split(' '),
  s3: 'kontiki-stores:1 /data -e MINIO_UPDATE=off -- minio server /data'.split(' '),
  http: ['nginx:1.22', '/data', '--', 'sh', '-ec', NGINX],
};

for (const [client, words] of Object.entries(SERVERS))
  serially(`the client ${client} finds a write that its server has not synced`, async (t) => {
    t.timeout(20 * 60_000);
    const lab = await createLab({ runtime: 'docker' });
    t.teardown(() => lab.close());
    const flags = ['--client', client, '--states', '4', '--into', join(lab.data, 'try'), '--findings', lab.data];
    const { code, stdout, stderr } = await lab.tool('lab', 'try', ...flags, ...words);
    t.regex(stdout, /the application has lost \d of \d acknowledged writes/, stderr);
    t.is(code, 1);
  });

serially("the manual's PostgreSQL passes, although its start script leaves a file unsynced", async (t) => {
  t.timeout(20 * 60_000);
  const lab = await createLab({ runtime: 'docker' });
  t.teardown(() => lab.close());
  const flags = ['--into', join(lab.data, 'try'), '--findings', lab.data];
  const { code, stdout, stderr } = await lab.tool('lab', 'try', 'postgres:16', '/var/lib/postgresql/data', ...flags);
  t.regex(stdout, /^✔ postgres: no bad state in /m, stderr);
  t.is(code, 0);
});

serially("with --copy-folder, each state has the image's files and their owner", async (t) => {
  t.timeout(20 * 60_000);
  const lab = await createLab({ runtime: 'docker' });
  t.teardown(() => lab.close());
  const folder = '/etc/redis';
  const write = `cd ${folder} && test -s redis.conf && test $(stat -c %U .) = redis && touch $N && sync .`;
  const { stdout, stderr } = await lab.tool(
    ...['lab', 'try', 'redis:7', folder, '--copy-folder', '--first-start', '--writes', '1', '--states', '6'],
    ...['--write', write, '--read', `ls ${folder} | grep -x '[0-9]*'`],
    ...['--into', join(lab.data, 'try'), '--findings', lab.data, '--', 'sleep', 'infinity'],
  );
  t.regex(stdout, /^✔ redis: no bad state in /m, stderr);
});
