/**
 * Every command: its help, its bundle, where it runs, and its module. src/main.ts reads this table before anything else
 * is loaded, and loading modules takes most of a command's time. So only types are imported at the top.
 */
import type { SaveCodeCache } from '#src/host/compiled.ts';
import type { CommandBundle } from '#src/local/bundles.ts';
import type { ContainerRouting } from './container/routing.ts';
import type { CommandGroup } from './help.ts';
import type { CommandUsageForm, CommandUsageForms } from './usage-forms.ts';

export interface Command {
  group: CommandGroup;
  bundle: CommandBundle;
  /**
   * Where the command runs if the cluster's nodes are in a container. It must run there if it needs their processes,
   * files or network. On the host it can only send them requests, through the forwarded ports.
   */
  runsIn: 'host' | ContainerRouting;
  /** `kontiki help` lists only these commands, so that it fits one screen. */
  isDaily?: true;
  /** One line in the list of commands. If another command is the better choice for most users, it names that one. */
  summary: string;
  /** The command's usage forms, each with its example and the flags that it accepts. Internal commands have none. */
  forms: CommandUsageForms | (() => Promise<CommandUsageForms>);
  /** Imports the command's module by a literal path, which .build/bundling.ts reads. */
  run: (args: string[], keepCode?: SaveCodeCache) => Promise<number>;
  /** For a command that stops nodes: says or asks which cluster is meant, and returns the arguments to run with. */
  chooseCluster?: (args: string[]) => Promise<string[]>;
  /**
   * For other commands that take the cluster of the working directory: what they do if kubectl uses another one.
   * `readsItsFiles` follows too, and cannot work with a kubeconfig alone.
   */
  besideKubectl?: 'follows' | 'readsItsFiles' | 'asks';
  /** The command is read-only, so it can exit as soon as its output is closed (`| head`). */
  isReadOnly?: true;
  /** For a command whose exit code 1 is a verdict: the code after an error. */
  exitCodeOf?: (error: unknown) => Promise<number>;
}

export const COMMANDS: Readonly<Record<string, Command>> = {
  up: {
    group: 'cluster',
    bundle: 'local',
    runsIn: 'host',
    isDaily: true,
    summary: "start a cluster on this machine, or this machine's node",
    forms: async () => [(await import('./commands/cluster/up.ts')).upUsageForm()],
    run: async (args) => (await import('./commands/cluster/up.ts')).upCommand(args),
  },
  down: {
    group: 'cluster',
    bundle: 'local',
    runsIn: { containerOf: 'cluster', needsNodes: false },
    isDaily: true,
    summary: 'stop the nodes and their containers; the data stays',
    forms: async () => [
      {
        names: '[CLUSTER]',
        example: 'kontiki down',
        flags: (await import('./commands/cluster/down.ts')).DOWN_COMMAND_FLAGS,
        notes: ['It stops the nodes that up or server started, and removes their containers and networks.'],
      },
    ],
    chooseCluster: async (args) =>
      (await import('./local/meant-cluster.ts')).withMeantCluster('down', args, { takesName: true }),
    run: async (args) => (await import('./commands/cluster/down.ts')).downCommand(args),
  },
  clusters: {
    group: 'cluster',
    bundle: 'shared',
    runsIn: 'host',
    summary: 'list your local clusters',
    forms: async () => [
      {
        names: '',
        example: 'kontiki clusters',
        flags: (await import('./commands/cluster/clusters.ts')).CLUSTERS_FLAGS,
      },
    ],
    run: async (args) => (await import('./commands/cluster/clusters.ts')).clustersCommand(args),
    isReadOnly: true,
  },
  delete: {
    group: 'cluster',
    bundle: 'shared',
    runsIn: 'host',
    summary: 'delete a local cluster with its data',
    forms: async () => [
      {
        names: '[CLUSTER]',
        example: 'kontiki delete demo',
        flags: (await import('./commands/cluster/delete.ts')).DELETE_FLAGS,
        notes: ['It removes the nodes, containers, volumes, network and files. Images stay in Docker.'],
      },
    ],
    run: async (args) => (await import('./commands/cluster/delete.ts')).deleteCommand(args),
  },
  run: {
    group: 'testing',
    bundle: 'run',
    runsIn: 'host',
    isDaily: true,
    summary: 'run a command, such as tests, with a throw-away cluster',
    forms: async () => [(await import('./commands/cluster/run.ts')).RUN_USAGE_FORM],
    run: async (args) => (await import('./commands/cluster/run.ts')).runWithClusterCommand(args),
  },
  start: {
    group: 'cluster',
    bundle: 'further',
    runsIn: { containerOf: 'cluster', needsNodes: true },
    besideKubectl: 'asks',
    summary: 'start one stopped node',
    forms: async () => [
      {
        names: 'NAME',
        example: 'kontiki start n3',
        flags: (await import('./commands/cluster/lifecycle.ts')).START_COMMAND_FLAGS,
      },
    ],
    run: async (args) => (await import('./commands/cluster/lifecycle.ts')).startCommand(args),
  },
  stop: {
    group: 'cluster',
    bundle: 'further',
    runsIn: { containerOf: 'cluster', needsNodes: false },
    summary: 'stop one node; its containers keep running',
    forms: async () => [
      {
        names: 'NAME',
        example: 'kontiki stop n3',
        flags: (await import('./commands/cluster/lifecycle.ts')).NODE_LIFECYCLE_FLAGS,
      },
    ],
    chooseCluster: async (args) =>
      (await import('./local/meant-cluster.ts')).withMeantCluster('stop', args, { isAnnounced: true }),
    run: async (args) => (await import('./commands/cluster/lifecycle.ts')).stopCommand(args),
  },
  status: {
    group: 'inspect',
    bundle: 'quick',
    runsIn: { containerOf: 'cluster', needsNodes: true },
    besideKubectl: 'follows',
    isDaily: true,
    summary: 'show the leader, nodes and problems',
    forms: async () => [
      {
        names: '',
        example: 'kontiki status',
        flags: (await import('./commands/diagnosis/status.ts')).STATUS_FLAGS,
        notes: ["The exit code is 0 only if there is a leader. It only reads; 'kontiki check' tests the cluster."],
      },
    ],
    run: async (args) => (await import('./commands/diagnosis/status.ts')).statusCommand(args),
    isReadOnly: true,
  },
  notify: {
    group: 'inspect',
    bundle: 'shared',
    runsIn: 'host',
    besideKubectl: 'asks',
    summary: 'send lasting problems to mail, a chat or a webhook',
    forms: async () => Object.values((await import('./commands/notify.ts')).NOTIFY_SUBCOMMANDS),
    run: async (args) => (await import('./commands/notify.ts')).notifyCommand(args),
  },
  doctor: {
    group: 'inspect',
    bundle: 'shared',
    runsIn: { containerOf: 'cluster', needsNodes: false },
    besideKubectl: 'readsItsFiles',
    summary: 'examine disks, clocks and ports; start with status or check',
    forms: async () => [
      {
        names: '',
        example: 'kontiki doctor --quiet',
        flags: (await import('./commands/diagnosis/doctor.ts')).DOCTOR_FLAGS,
        notes: ['It also examines limits, and works without a cluster. The exit code is 1 on errors.'],
      },
    ],
    run: async (args) => (await import('./commands/diagnosis/doctor.ts')).doctorCommand(args),
    isReadOnly: true,
  },
  check: {
    group: 'inspect',
    bundle: 'shared',
    runsIn: { containerOf: 'cluster', needsNodes: true },
    besideKubectl: 'asks',
    isDaily: true,
    summary: 'test network, DNS, Ingress and volumes with real Pods',
    forms: async () => [
      {
        names: '',
        example: 'kontiki check',
        flags: (await import('./commands/diagnosis/check.ts')).CLUSTER_CHECK_FLAGS,
        notes: ['It tests every node, and Services too. The exit code is 1 on a failure.'],
      },
    ],
    run: async (args) => (await import('./commands/diagnosis/check.ts')).clusterCheckCommand(args),
  },
  report: {
    group: 'inspect',
    bundle: 'shared',
    runsIn: { containerOf: 'cluster', needsNodes: false },
    besideKubectl: 'readsItsFiles',
    summary: 'write one archive for a bug report',
    forms: async () => [
      {
        names: '[FILE]',
        example: 'kontiki report',
        flags: (await import('./commands/diagnosis/report.ts')).BUG_REPORT_FLAGS,
        notes: ['The archive has versions, problems, settings and recent logs, and no keys.'],
      },
    ],
    run: async (args) => (await import('./commands/diagnosis/report.ts')).bugReportCommand(args),
  },
  member: {
    group: 'members',
    bundle: 'further',
    runsIn: 'host',
    besideKubectl: 'asks',
    summary: 'list, promote, demote or remove members',
    forms: async () => {
      const { MEMBER_FLAGS, MEMBER_REMOVE_FLAGS } = await import('./commands/cluster/member.ts');
      return [
        {
          names: 'list',
          summary: 'list the members with their role, state and lag',
          example: 'kontiki member list',
          flags: MEMBER_FLAGS,
        },
        {
          names: 'promote NAME',
          summary: 'make a member a voter',
          example: 'kontiki member promote n3',
          flags: MEMBER_FLAGS,
        },
        {
          names: 'demote NAME',
          summary: 'make a voter a standby',
          example: 'kontiki member demote n3',
          flags: MEMBER_FLAGS,
        },
        {
          names: 'remove NAME',
          summary: 'remove a member from the cluster',
          example: 'kontiki member remove n3',
          flags: MEMBER_REMOVE_FLAGS,
        },
      ];
    },
    run: async (args) => (await import('./commands/cluster/member.ts')).memberCommand(args),
  },
  role: {
    group: 'members',
    bundle: 'shared',
    runsIn: 'host',
    besideKubectl: 'asks',
    summary: "make this machine's node a server or an agent",
    forms: async () => {
      const { NODE_ROLE_FLAGS } = await import('./commands/cluster/role.ts');
      return [
        {
          names: 'agent',
          summary: 'make the node an agent; its Pods keep running',
          example: 'kontiki role agent',
          flags: NODE_ROLE_FLAGS,
        },
        {
          names: 'server TOKEN@HOST:PORT',
          summary: 'make the node a server; its Pods keep running',
          example: 'kontiki role server "$(cat token)@192.0.2.1:6443"',
          flags: NODE_ROLE_FLAGS,
          notes: ["'kontiki token create' on a server prints a TOKEN; the example reads it from a file"],
        },
      ];
    },
    run: async (args) => (await import('./commands/cluster/role.ts')).nodeRoleCommand(args),
  },
  'transfer-leader': {
    group: 'members',
    bundle: 'further',
    runsIn: 'host',
    besideKubectl: 'asks',
    summary: 'hand leadership to another voter',
    forms: async () => [
      {
        names: '[NAME]',
        example: 'kontiki transfer-leader',
        flags: (await import('./commands/cluster/member.ts')).MEMBER_FLAGS,
      },
    ],
    run: async (args) => (await import('./commands/cluster/member.ts')).transferLeaderCommand(args),
  },
  'cluster-version': {
    group: 'members',
    bundle: 'further',
    runsIn: 'host',
    besideKubectl: 'asks',
    summary: "show the log format's version, or lower it for a downgrade",
    forms: async () => [
      {
        names: '[NUMBER]',
        example: 'kontiki cluster-version',
        flags: (await import('./commands/cluster/member.ts')).MEMBER_FLAGS,
      },
    ],
    run: async (args) => (await import('./commands/cluster/member.ts')).clusterVersionCommand(args),
  },
  join: {
    group: 'cluster',
    bundle: 'shared',
    runsIn: 'host',
    summary: 'add this machine to a cluster',
    forms: async () => [
      {
        names: 'TOKEN@HOST:PORT',
        example: 'kontiki join "$(cat token)@192.0.2.1:6443"',
        flags: (await import('./commands/cluster/join.ts')).JOIN_FLAGS,
        notes: ["'kontiki token create' on a server prints a TOKEN; the example reads it from a file"],
      },
    ],
    run: async (args) => (await import('./commands/cluster/join.ts')).joinCommand(args),
  },
  token: {
    group: 'members',
    bundle: 'further',
    runsIn: 'host',
    besideKubectl: 'asks',
    summary: 'create, list or withdraw join tokens',
    forms: async () => {
      const { TOKEN_COMMAND_FLAGS, TOKEN_CREATE_FLAGS } = await import('./commands/access/token.ts');
      return [
        {
          names: 'create',
          summary: 'print a new token with which machines can join',
          example: 'kontiki token create --once > token',
          flags: TOKEN_CREATE_FLAGS,
        },
        {
          names: 'list',
          summary: 'list the tokens and when they expire',
          example: 'kontiki token list',
          flags: TOKEN_COMMAND_FLAGS,
        },
        {
          names: 'withdraw ID',
          summary: 'withdraw a token; nodes that joined with it stay',
          example: 'kontiki token withdraw 41e8c2d0',
          flags: TOKEN_COMMAND_FLAGS,
          notes: ["'kontiki token list' shows each ID"],
        },
      ];
    },
    run: async (args) => (await import('./commands/access/token.ts')).tokenCommand(args),
  },
  federation: {
    group: 'members',
    bundle: 'shared',
    runsIn: 'host',
    besideKubectl: 'asks',
    summary: 'create, join, inspect or leave a federation of clusters',
    forms: async () => (await import('./commands/federation.ts')).FEDERATION_USAGE_FORMS,
    run: async (args) => (await import('./commands/federation.ts')).federationCommand(args),
  },
  'join-token': {
    group: 'members',
    bundle: 'further',
    runsIn: 'host',
    besideKubectl: 'asks',
    summary: "print the permanent join token; prefer 'token create'",
    forms: async () => [
      {
        names: '',
        example: 'kontiki join-token > token',
        flags: (await import('./commands/cluster/lifecycle.ts')).NODE_LIFECYCLE_FLAGS,
      },
    ],
    run: async (args) => (await import('./commands/cluster/lifecycle.ts')).joinTokenCommand(args),
  },
  kubeconfig: {
    group: 'access',
    bundle: 'further',
    runsIn: 'host',
    besideKubectl: 'asks',
    summary: 'print a kubeconfig whose default context is a live node',
    forms: async () => [
      {
        names: '',
        example: 'kontiki kubeconfig > live.kubeconfig',
        flags: (await import('./commands/access/kubeconfig.ts')).KUBECONFIG_FLAGS,
      },
    ],
    run: async (args) => (await import('./commands/access/kubeconfig.ts')).kubeconfigCommand(args),
    isReadOnly: true,
  },
  secrets: {
    group: 'access',
    bundle: 'further',
    runsIn: 'host',
    besideKubectl: 'asks',
    summary: 'manage the encryption of Secrets, or export the backup key',
    forms: async () => {
      const { SECRETS_FLAGS, SECRETS_KEY_FLAGS } = await import('./commands/access/secrets.ts');
      return [
        {
          names: 'status',
          summary: 'show which resources are encrypted, and with which key',
          example: 'kontiki secrets status',
          flags: SECRETS_FLAGS,
        },
        {
          names: 'rotate',
          summary: 'make a new key, and rewrite all objects with it',
          example: 'kontiki secrets rotate',
          flags: SECRETS_FLAGS,
        },
        {
          names: 'purge',
          summary: 'remove old versions of objects from all nodes now',
          example: 'kontiki secrets purge',
          flags: SECRETS_FLAGS,
        },
        {
          names: 'on',
          summary: 'encrypt Secrets, including the existing ones',
          example: 'kontiki secrets on',
          flags: SECRETS_FLAGS,
        },
        {
          names: 'off',
          summary: 'rewrite all objects unencrypted',
          example: 'kontiki secrets off',
          flags: SECRETS_FLAGS,
        },
        {
          names: 'include RESOURCE',
          summary: 'encrypt another resource too',
          example: 'kontiki secrets include configmaps',
          flags: SECRETS_FLAGS,
        },
        {
          names: 'exclude RESOURCE',
          summary: 'stop encrypting a resource',
          example: 'kontiki secrets exclude configmaps',
          flags: SECRETS_FLAGS,
        },
        {
          names: 'remove OBJECT',
          summary: 'delete an object that cannot be read',
          example: 'kontiki secrets remove secrets/default/db',
          flags: SECRETS_FLAGS,
        },
        {
          names: 'key FILE',
          summary: 'write the key that decrypts the backups to a file',
          example: 'kontiki secrets key cluster.key',
          flags: SECRETS_KEY_FLAGS,
        },
      ];
    },
    run: async (args) => (await import('./commands/access/secrets.ts')).secretsCommand(args),
  },
  access: {
    group: 'access',
    bundle: 'further',
    runsIn: 'host',
    besideKubectl: 'asks',
    summary: 'create, list or withdraw kubeconfigs for users',
    forms: async () => {
      const { ACCESS_COMMAND_FLAGS, ACCESS_CREATE_FLAGS } = await import('./commands/access/access.ts');
      return [
        {
          names: 'create NAME',
          summary: 'print a new kubeconfig for a user',
          example: 'kontiki access create jane --role view > jane.kubeconfig',
          flags: ACCESS_CREATE_FLAGS,
        },
        {
          names: 'list',
          summary: 'list the kubeconfigs and their access',
          example: 'kontiki access list',
          flags: ACCESS_COMMAND_FLAGS,
        },
        {
          names: 'withdraw ID|NAME',
          summary: 'revoke a kubeconfig',
          example: 'kontiki access withdraw jane',
          flags: ACCESS_COMMAND_FLAGS,
        },
      ];
    },
    run: async (args) => (await import('./commands/access/access.ts')).accessCommand(args),
  },
  certs: {
    group: 'access',
    bundle: 'further',
    runsIn: 'host',
    besideKubectl: 'asks',
    summary: 'show when certificates expire, or rotate the trust roots',
    forms: async () => {
      const { CERTS_FLAGS, CERTS_ROTATE_FLAGS } = await import('./commands/access/certs.ts');
      return [
        {
          names: 'status',
          summary: 'show when the trust roots and certificates expire',
          example: 'kontiki certs status',
          flags: CERTS_FLAGS,
        },
        {
          names: 'rotate [ROOT ...]',
          summary: 'replace trust roots',
          example: 'kontiki certs rotate client',
          flags: CERTS_ROTATE_FLAGS,
        },
      ];
    },
    run: async (args) => (await import('./commands/access/certs.ts')).certsCommand(args),
  },
  snapshot: {
    group: 'data',
    bundle: 'shared',
    runsIn: { containerOf: 'node', isDirectoryAfter: (word) => word === '--from' },
    summary: 'save or restore objects alone; prefer backup and restore',
    forms: async () => {
      const { SNAPSHOT_REHEARSE_FLAGS, SNAPSHOT_RESTORE_FLAGS, SNAPSHOT_SAVE_FLAGS, SNAPSHOT_VERIFY_FLAGS } =
        await import('./commands/backup/snapshot.ts');
      return [
        {
          names: 'save FILE',
          summary: 'write the objects to a file, without volumes or images',
          example: 'kontiki snapshot save objects.backup',
          flags: SNAPSHOT_SAVE_FLAGS,
        },
        {
          names: 'verify FILE',
          summary: 'check that a file is intact',
          example: 'kontiki snapshot verify objects.backup',
          flags: SNAPSHOT_VERIFY_FLAGS,
        },
        {
          names: 'rehearse FILE',
          summary: 'test whether a cluster would start from a file',
          example: 'kontiki snapshot rehearse objects.backup',
          flags: SNAPSHOT_REHEARSE_FLAGS,
        },
        {
          names: 'restore FILE',
          summary: 'create the first node of a new cluster from a file',
          example: 'kontiki snapshot restore objects.backup --to restored --name r1',
          flags: SNAPSHOT_RESTORE_FLAGS,
        },
      ];
    },
    run: async (args) => (await import('./commands/backup/snapshot.ts')).snapshotCommand(args),
  },
  backup: {
    group: 'data',
    bundle: 'further',
    runsIn: 'host',
    besideKubectl: 'asks',
    isDaily: true,
    summary: 'back up objects and volumes to a folder or bucket',
    forms: async () => {
      const { BACKUP_FLAGS, BACKUP_NOW_FLAGS } = await import('./commands/backup/backup.ts');
      const { BACKUP_SCHEDULE_FLAGS } = await import('./commands/backup/backup-schedule.ts');
      const { BACKUP_EXPORT_FLAGS } = await import('./commands/backup/backup-export.ts');
      return [
        {
          names: 'schedule PLACE',
          summary: 'schedule backups to a folder or bucket',
          example: 'kontiki backup schedule /mnt/backups --key cluster.key',
          flags: BACKUP_SCHEDULE_FLAGS,
        },
        {
          names: 'now',
          summary: 'write a backup now, to the scheduled place',
          example: 'kontiki backup now',
          flags: BACKUP_NOW_FLAGS,
        },
        { names: 'list', summary: 'list the backups', example: 'kontiki backup list', flags: BACKUP_FLAGS },
        {
          names: 'verify',
          summary: 'read every file of the backups to find damage',
          example: 'kontiki backup verify',
          flags: BACKUP_FLAGS,
        },
        {
          names: 'export NAMESPACE/CLAIM',
          summary: 'write a claim from a backup to a file, without a cluster',
          example: 'kontiki backup export shop/data --from /mnt/backups --key cluster.key --to data.img',
          flags: BACKUP_EXPORT_FLAGS,
        },
      ];
    },
    run: async (args) => (await import('./commands/backup/backup.ts')).backupCommand(args),
  },
  restore: {
    group: 'data',
    bundle: 'shared',
    runsIn: 'host',
    besideKubectl: 'asks',
    isDaily: true,
    summary: 'restore a namespace or the whole cluster from a backup',
    forms: async () => {
      const { RESTORE_NAMESPACE_FLAGS } = await import('./commands/backup/restore.ts');
      const { RESTORE_CLUSTER_FLAGS } = await import('./commands/backup/restore-cluster.ts');
      return [
        {
          names: 'NAMESPACE[/CLAIM]',
          summary: 'restore one namespace with its volumes, or one claim',
          example: 'kontiki restore shop',
          flags: RESTORE_NAMESPACE_FLAGS,
        },
        {
          names: '--cluster',
          summary: 'restore the whole cluster after the loss of all machines',
          example: 'kontiki restore --cluster --from /mnt/backups --key cluster.key',
          flags: RESTORE_CLUSTER_FLAGS,
        },
      ];
    },
    run: async (args) => (await import('./commands/backup/restore.ts')).restoreCommand(args),
  },
  recover: {
    group: 'data',
    bundle: 'shared',
    runsIn: { containerOf: 'node', isDirectoryAfter: () => true },
    summary: 'rebuild the cluster after a permanent loss of quorum',
    forms: async () => [
      {
        names: '[DIR ...]',
        example: 'kontiki recover .kontiki/n1',
        flags: (await import('./commands/cluster/recover.ts')).RECOVER_FLAGS,
        notes: ['DIR: the data directory of a surviving node'],
      },
    ],
    run: async (args) => (await import('./commands/cluster/recover.ts')).recoverCommand(args),
  },
  wal: {
    group: 'data',
    bundle: 'shared',
    runsIn: {
      containerOf: 'node',
      isDirectoryAfter: (word) => word !== undefined && word !== '--from' && word !== '--limit',
    },
    summary: "read or check a stopped node's log",
    forms: async () => {
      const { WAL_DUMP_FLAGS, WAL_VERIFY_FLAGS } = await import('./commands/diagnosis/wal.ts');
      return [
        {
          names: 'dump [DIR]',
          summary: "print the entries of a stopped node's log",
          example: 'kontiki wal dump .kontiki/n3 --limit 20',
          flags: WAL_DUMP_FLAGS,
        },
        {
          names: 'verify [DIR]',
          summary: "check a stopped node's log for damage",
          example: 'kontiki wal verify .kontiki/n3',
          flags: WAL_VERIFY_FLAGS,
        },
      ];
    },
    run: async (args) => (await import('./commands/diagnosis/wal.ts')).walCommand(args),
    isReadOnly: true,
  },
  actors: {
    group: 'inspect',
    bundle: 'further',
    runsIn: 'host',
    besideKubectl: 'follows',
    summary: 'show the running state machines; start with why',
    forms: async () => [
      {
        names: '',
        example: 'kontiki actors',
        flags: (await import('./commands/diagnosis/actors.ts')).ACTORS_COMMAND_FLAGS,
        notes: ['It shows what each waits for, and its last decisions and transitions.'],
      },
    ],
    run: async (args) => (await import('./commands/diagnosis/actors.ts')).actorsCommand(args),
    isReadOnly: true,
  },
  why: {
    group: 'inspect',
    bundle: 'quick',
    runsIn: 'host',
    isDaily: true,
    summary: 'explain what an object waits for, and how to fix it',
    forms: async () => [
      {
        names: 'TYPE/NAME',
        example: 'kontiki why deploy/hello',
        flags: (await import('./commands/diagnosis/why.ts')).WHY_COMMAND_FLAGS,
      },
    ],
    run: async (args) => (await import('./commands/diagnosis/why.ts')).whyCommand(args),
    isReadOnly: true,
  },
  changes: {
    group: 'inspect',
    bundle: 'quick',
    runsIn: 'host',
    summary: 'list changes to objects within the last day',
    forms: async () => [
      {
        names: '',
        example: 'kontiki changes --since 3h',
        flags: (await import('./commands/diagnosis/changes.ts')).CHANGES_COMMAND_FLAGS,
      },
    ],
    run: async (args) => (await import('./commands/diagnosis/changes.ts')).changesCommand(args),
    isReadOnly: true,
  },
  'can-i': {
    group: 'inspect',
    bundle: 'shared',
    runsIn: 'host',
    summary: 'check a permission, and show the rule that decides',
    forms: async () => [
      {
        names: 'VERB RESOURCE [NAME]',
        example: 'kontiki can-i delete pods --as jane --why',
        flags: (await import('./commands/access/can-i.ts')).CAN_I_FLAGS,
      },
    ],
    run: async (args) => (await import('./commands/access/can-i.ts')).canICommand(args),
    isReadOnly: true,
  },
  ui: {
    group: 'inspect',
    bundle: 'shared',
    runsIn: 'host',
    besideKubectl: 'follows',
    isDaily: true,
    summary: 'open the dashboard in the browser, signed in',
    forms: async () => [{ names: '', example: 'kontiki ui', flags: (await import('./commands/ui.ts')).UI_FLAGS }],
    run: async (args) => (await import('./commands/ui.ts')).uiCommand(args),
  },
  net: {
    group: 'inspect',
    bundle: 'shared',
    runsIn: 'host',
    summary: 'trace a connection or an Ingress request; start with why',
    forms: async () => {
      const { NET_WHY_FLAGS } = await import('./commands/diagnosis/net.ts');
      return [
        {
          names: 'why POD SERVICE:PORT|POD:PORT',
          summary: "show what routes or blocks a Pod's connection",
          example: 'kontiki net why web-1 db:5432',
          flags: NET_WHY_FLAGS,
        },
        {
          names: 'why URL',
          summary: 'show what routes or blocks an Ingress request',
          example: 'kontiki net why https://shop.example/goods',
          flags: NET_WHY_FLAGS,
          notes: ["For an object that is not ready, use 'kontiki why'."],
        },
      ];
    },
    run: async (args) => (await import('./commands/diagnosis/net.ts')).netCommand(args),
    isReadOnly: true,
  },
  image: {
    group: 'data',
    bundle: 'shared',
    runsIn: 'host',
    summary: 'manage images on all nodes, without a registry',
    forms: async () => {
      const { IMAGE_FLAGS, IMAGE_LOAD_FLAGS, IMAGE_PUSH_FLAGS } = await import('./commands/image.ts');
      return [
        {
          names: 'ls',
          summary: 'list the loaded images and the nodes that have them',
          example: 'kontiki image ls',
          flags: IMAGE_FLAGS,
        },
        {
          names: 'load FILE',
          summary: 'load a Docker or OCI archive on all nodes',
          example: 'kontiki image load app.tar',
          flags: IMAGE_LOAD_FLAGS,
        },
        {
          names: 'push IMAGE',
          summary: 'copy an image that one server has to all nodes',
          example: 'kontiki image push busybox',
          flags: IMAGE_PUSH_FLAGS,
        },
        {
          names: 'rm IMAGE',
          summary: 'remove an image from all nodes',
          example: 'kontiki image rm app:2',
          flags: IMAGE_FLAGS,
        },
      ];
    },
    run: async (args) => (await import('./commands/image.ts')).imageCommand(args),
  },
  volume: {
    group: 'data',
    bundle: 'further',
    runsIn: 'host',
    besideKubectl: 'asks',
    summary: 'list replicated volumes, and manage their replicas',
    forms: async () => (await import('./commands/volume/volume.ts')).VOLUME_USAGE_FORMS,
    run: async (args) => (await import('./commands/volume/volume.ts')).volumeCommand(args),
  },
  fault: {
    group: 'testing',
    bundle: 'shared',
    runsIn: 'host',
    isDaily: true,
    summary: 'break Pods, nodes or the leader for a while',
    forms: async () => [(await import('./commands/fault.ts')).FAULT_USAGE_FORM],
    chooseCluster: async (args) =>
      (await import('./local/meant-cluster.ts')).withMeantCluster('fault', args, { isAnnounced: true }),
    run: async (args) => (await import('./commands/fault.ts')).faultCommand(args),
  },
  'kill-leader': {
    group: 'testing',
    bundle: 'further',
    runsIn: { containerOf: 'cluster', needsNodes: true },
    summary: "kill -9 the leader; prefer 'fault kill leader'",
    forms: async () => [
      {
        names: '',
        example: 'kontiki kill-leader',
        flags: (await import('./commands/cluster/lifecycle.ts')).NODE_LIFECYCLE_FLAGS,
        notes: [
          "The node stays down until 'kontiki start NAME'. After 'kontiki fault kill leader' it starts again by itself.",
        ],
      },
    ],
    chooseCluster: async (args) =>
      (await import('./local/meant-cluster.ts')).withMeantCluster('kill-leader', args, { isAnnounced: true }),
    run: async (args) => (await import('./commands/cluster/lifecycle.ts')).killLeaderCommand(args),
  },
  server: {
    group: 'cluster',
    bundle: 'server',
    runsIn: 'host',
    summary: 'run one node in the foreground',
    forms: async () => (await import('./commands/node/node-settings.ts')).nodeUsageForms('server'),
    run: async (args, keepCode) => (await import('./commands/node/server.ts')).serverCommand(args, keepCode),
  },
  agent: {
    group: 'cluster',
    bundle: 'inherited',
    runsIn: 'host',
    summary: 'run one agent in the foreground; it only runs Pods',
    forms: async () => (await import('./commands/node/node-settings.ts')).nodeUsageForms('agent'),
    run: async (args) => (await import('./commands/node/agent.ts')).agentCommand(args),
  },
  'api-worker': {
    group: 'internal',
    bundle: 'inherited',
    runsIn: 'host',
    summary: 'internal, started by servers: an API worker',
    forms: [],
    run: async () => (await import('./commands/companions/api-worker.ts')).apiWorkerCommand(),
  },
  'controller-process': {
    group: 'internal',
    bundle: 'inherited',
    runsIn: 'host',
    summary: 'internal, started by the leader: controllers and scheduler',
    forms: [],
    run: async () => (await import('./commands/companions/controller-process.ts')).controllerProcessCommand(),
  },
  ingress: {
    group: 'internal',
    bundle: 'inherited',
    runsIn: 'host',
    summary: 'internal, started by nodes: the Ingress proxy',
    forms: [],
    run: async () => (await import('./commands/companions/ingress.ts')).ingressCommand(),
  },
  'ingress-relay': {
    group: 'internal',
    bundle: 'shared',
    runsIn: 'host',
    summary: 'internal, started by agents: keeps the Ingress ports open during a restart',
    forms: [],
    run: async () => (await import('./commands/companions/ingress-relay.ts')).ingressRelayCommand(),
  },
  'backup-folder': {
    group: 'internal',
    bundle: 'inherited',
    runsIn: 'host',
    summary: 'internal, started by nodes: reads and writes a folder of backups',
    forms: [],
    run: async () => (await import('./commands/companions/backup-folder.ts')).backupFolderCommand(),
  },
  'share-call': {
    group: 'internal',
    bundle: 'inherited',
    runsIn: 'host',
    summary: "internal, started by nodes: prepares a Pod's volume on a share",
    forms: [],
    run: async () => (await import('./commands/companions/share-call.ts')).shareCallCommand(),
  },
  'test-cluster': {
    group: 'internal',
    bundle: 'test-cluster',
    runsIn: 'host',
    summary: 'internal, started by run and startCluster: a throw-away cluster',
    forms: [],
    run: async (args, keepCode) =>
      (await import('./commands/cluster/test-cluster.ts')).testClusterCommand(args, keepCode),
  },
  'federation-relay': {
    group: 'internal',
    bundle: 'shared',
    runsIn: 'host',
    summary: 'internal, started by nodes: the relay to Services of other clusters',
    forms: [],
    run: async () => (await import('./commands/federation.ts')).federationRelayCommand(),
  },
  logs: {
    group: 'inspect',
    bundle: 'quick',
    runsIn: 'host',
    isDaily: true,
    summary: 'search container logs on all nodes, also of deleted Pods',
    forms: async () => [
      {
        names: '[POD]',
        example: 'kontiki logs --search timeout -l app=web --since 2h',
        flags: (await import('./commands/diagnosis/logs.ts')).LOGS_FLAGS,
      },
    ],
    run: async (args) => (await import('./commands/diagnosis/logs.ts')).logsCommand(args),
    isReadOnly: true,
  },
  telemetry: {
    group: 'internal',
    bundle: 'inherited',
    runsIn: 'host',
    summary: 'internal, started by nodes: the store for metrics and logs',
    forms: [],
    run: async () => (await import('./commands/companions/telemetry.ts')).telemetryCommand(),
  },
  volumes: {
    group: 'internal',
    bundle: 'volumes',
    runsIn: 'host',
    summary: 'internal, started by nodes: the server for replicated volumes',
    forms: [],
    run: async (args) => (await import('./commands/companions/volumes.ts')).volumeProcessCommand(args),
  },
  config: {
    group: 'cluster',
    bundle: 'shared',
    runsIn: 'host',
    summary: "check a node's settings file",
    forms: async () => [
      {
        names: 'check FILE',
        example: 'kontiki config check .kontiki/n1.yaml',
        flags: (await import('./commands/node/check-settings.ts')).CONFIG_CHECK_FLAGS,
      },
    ],
    run: async (args) => (await import('./commands/node/check-settings.ts')).checkSettingsCommand(args),
  },
  migrate: {
    group: 'cluster',
    bundle: 'shared',
    runsIn: 'host',
    summary: "show what would change for another cluster's sites",
    forms: async () => [
      {
        names: 'check [PATH…]',
        example: 'kontiki migrate check --kubeconfig old.yaml --write move',
        flags: (await import('./commands/migrate.ts')).MIGRATE_CHECK_FLAGS,
      },
    ],
    run: async (args) => (await import('./commands/migrate.ts')).migrateCommand(args),
    isReadOnly: true,
  },
  playground: {
    group: 'testing',
    bundle: 'none',
    runsIn: 'host',
    summary: 'watch and break a simulated cluster in the browser',
    forms: async () => [
      { names: '', example: 'kontiki playground', flags: (await import('./commands/playground.ts')).PLAYGROUND_FLAGS },
    ],
    run: async (args) => (await import('./commands/playground.ts')).playgroundCommand(args),
  },
  sim: {
    group: 'testing',
    bundle: 'none',
    runsIn: 'host',
    summary: 'simulate a cluster from a seed; for experiments use lab',
    forms: async () => [
      { names: '', example: 'kontiki sim --tier consensus --seeds 3', flags: (await import('./sim/sim.ts')).SIM_FLAGS },
    ],
    run: async (args) => (await import('./sim/sim.ts')).simCommand(args),
    exitCodeOf: async (error) => (await import('#src/lab/verdict/mistakes.ts')).exitCodeOfLabError(error),
    isReadOnly: true,
  },
  lab: {
    group: 'testing',
    bundle: 'none',
    runsIn: 'host',
    isDaily: true,
    summary: 'run experiments on applications, operators or Kontiki',
    forms: async () => (await import('./lab/lab.ts')).LAB_USAGE_FORMS,
    run: async (args) => (await import('./lab/lab.ts')).labCommand(args),
    exitCodeOf: async (error) => (await import('#src/lab/verdict/mistakes.ts')).exitCodeOfLabError(error),
  },
  upgrade: {
    group: 'cluster',
    bundle: 'shared',
    runsIn: 'host',
    summary: "upgrade this machine's node, and roll back if that fails",
    forms: async () => {
      const { UPGRADE_FLAGS, UPGRADE_PLAN_FLAGS } = await import('./commands/cluster/upgrade.ts');
      return [
        {
          names: 'FILE',
          summary: "upgrade this machine's node, and roll back if it does not become ready",
          example: 'kontiki upgrade kontiki-linux-x64',
          flags: UPGRADE_FLAGS,
        },
        {
          names: '--plan [FILE]',
          summary: 'show the order in which to upgrade the machines',
          example: 'kontiki upgrade --plan kontiki-linux-x64',
          flags: UPGRADE_PLAN_FLAGS,
        },
      ];
    },
    run: async (args) => (await import('./commands/cluster/upgrade.ts')).upgradeCommand(args),
  },
  uninstall: {
    group: 'cluster',
    bundle: 'shared',
    runsIn: 'host',
    summary: 'leave the cluster, and remove the node, data and program',
    forms: async () => [
      {
        names: '',
        example: 'kontiki uninstall --dry-run',
        flags: (await import('./commands/cluster/uninstall.ts')).UNINSTALL_FLAGS,
      },
    ],
    run: async (args) => (await import('./commands/cluster/uninstall.ts')).uninstallCommand(args),
  },
  completion: {
    group: 'program',
    bundle: 'shared',
    runsIn: 'host',
    summary: 'print a shell completion script',
    forms: [
      {
        names: 'bash',
        summary: 'print the completion script for bash',
        example: 'kontiki completion bash > kontiki.bash',
        flags: {},
        notes: ['Source the file in ~/.bashrc.'],
      },
      {
        names: 'zsh',
        summary: 'print the completion script for zsh',
        example: 'kontiki completion zsh > kontiki.zsh',
        flags: {},
        notes: ['Source the file in ~/.zshrc, after compinit.'],
      },
      {
        names: 'fish',
        summary: 'print the completion script for fish',
        example: 'kontiki completion fish > kontiki.fish',
        flags: {},
        notes: ['Put the file into ~/.config/fish/completions.'],
      },
    ],
    run: async (args) => (await import('./commands/completion.ts')).completionCommand(args, await describeCommands()),
    isReadOnly: true,
  },
  version: {
    group: 'program',
    bundle: 'quick',
    runsIn: 'host',
    summary: 'print the versions of Kontiki, its Kubernetes API and Node',
    forms: async () => [
      { names: '', example: 'kontiki version', flags: (await import('./commands/version.ts')).VERSION_FLAGS },
    ],
    run: async (args) => (await import('./commands/version.ts')).versionCommand(args),
  },
};

export const usageFormsOf = async ({ forms }: Command): Promise<readonly CommandUsageForm[]> =>
  typeof forms === 'function' ? await forms() : forms;

/** Returns the usage forms of every command. test/support/command-examples.ts has the output of each. */
export async function loadCommandUsageForms(): Promise<Map<string, readonly CommandUsageForm[]>> {
  const forms = Object.entries(COMMANDS).map(async ([name, command]) => [name, await usageFormsOf(command)] as const);
  return new Map(await Promise.all(forms));
}

/** Returns every command with its summary and usage forms, for shell completion. */
export async function describeCommands(): Promise<
  { name: string; summary: string; forms: readonly CommandUsageForm[] }[]
> {
  const forms = await loadCommandUsageForms();
  return Object.entries(COMMANDS).map(([name, { summary }]) => ({ name, summary, forms: forms.get(name) ?? [] }));
}
