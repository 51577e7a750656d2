/** PostgreSQL on two replicated claims, with pgbench's tables. KONTIKI_DATABASE_GB sets their size, by default 0.5. */
import { postgresFolder } from '#test/bench/database.ts';

export const GIGABYTES = Number(process.env['KONTIKI_DATABASE_GB'] ?? 0.5);
/** Pages that are a tenth full make large tables quickly. A unit of scale then takes 0.137 GB. */
export const fillCommand = (gigabytes: number): string =>
  `pgbench --initialize --init-steps dtgp --quiet --fillfactor 10 --scale ${Math.ceil(gigabytes / 0.137)}`;
export const STEP_MS = 600_000 + GIGABYTES * 120_000;
/** The volumes are mounted again below /mnt, because the user postgres may not enter the node's data directory. */
const START = `
  PATH=${postgresFolder}:$PATH; as="setpriv --reuid=postgres --regid=postgres --clear-groups"; cd /
  mount -t tmpfs none /mnt; mkdir /mnt/data /mnt/log
  mount --bind "$KONTIKI_VOLUME_DATA" /mnt/data; mount --bind "$KONTIKI_VOLUME_LOG" /mnt/log
  data=/mnt/data/pg; install -d -o postgres -m 700 $data /mnt/log/pg; rm -f $data/postmaster.pid
  [ -s $data/PG_VERSION ] || $as initdb -k -D $data -X /mnt/log/pg -A trust -U postgres
  exec $as postgres -D $data -c unix_socket_directories= -c wal_level=minimal -c max_wal_senders=0 -c checkpoint_timeout=45s
`;
const claim = (name: string, gibibytes: number): string =>
  `{ metadata: { name: ${name} }, spec: { accessModes: [ReadWriteOnce], storageClassName: replicated, resources: { requests: { storage: ${gibibytes}Gi } } } }`;
export const SET = `
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db }
spec:
  selector: { matchLabels: { app: db } }
  template:
    metadata: { labels: { app: db } }
    spec:
      containers:
        - name: postgres
          image: host
          command: [unshare, --mount, sh, -ec, ${JSON.stringify(START)}]
          volumeMounts: [{ name: data, mountPath: /data }, { name: log, mountPath: /log }]
  volumeClaimTemplates: [${claim('data', 1 + Math.ceil(GIGABYTES * 1.2))}, ${claim('log', 2)}]
`;
/** Each transaction changes the three tables of balances by the same amount, and records it. */
export const BALANCES = `select sum(delta) = (select sum(abalance) from pgbench_accounts) and sum(delta) = (select sum(tbalance) from pgbench_tellers)
  and sum(delta) = (select sum(bbalance) from pgbench_branches) from pgbench_history`;

/** Returns the arguments with which kubectl runs a script beside the database. */
export const execArgs = (script: string): string[] => [
  ...['exec', 'db-0', '--', 'sh', '-ec'],
  `export PATH=${postgresFolder}:$PATH PGHOST=127.0.0.1 PGUSER=postgres; ${script}`,
];
