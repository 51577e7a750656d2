/**
 * The architecture as lint rules: who may import whom, where a package lives, and what
 * only a port may do. Each message gives the reason and the replacement.
 */
import { ALIAS_RULES } from './aliases.js';
import { COPY_RULES } from './copies.js';
import { FILE_RULES } from './files.js';
import { LAYOUT_RULES } from './layout.js';
import { MESSAGE_RULES } from './messages.js';
import { RATCHET_RULES } from './ratchets.js';

/**
 * Room → the rooms that it may import, from the lowest to the highest; 'pkg:' entries are npm packages, and 'base/*' is what lies
 * directly in that folder. A folder with an entry of its own is a program, or keeps to more than its room does.
 */
const MAY_IMPORT = {
  base: ['pkg:@noble', 'pkg:re2js', 'pkg:yaml'],
  'base/spdy': ['base/*', 'pkg:pako'],
  api: ['base/*'],
  // Values in, values out: no ports.
  'consensus/raft': ['base/*'],
  'consensus/store': ['base/*', 'base/store'],
  consensus: ['base', 'pkg:msgpackr'],
  client: ['base', 'api'],
  cluster: ['base', 'api', 'client', 'consensus'],
  actors: ['base', 'api', 'client', 'pkg:xstate'],
  // Scheduler, controllers and kubelet meet in stored objects. The kubelet hosts the lives of Pods and containers.
  'actors/scheduler': ['base', 'api', 'client'],
  'actors/early-moves': ['base', 'api', 'actors/scheduler'],
  kubelet: ['base', 'api', 'client', 'actors/pod', 'actors/container', 'pkg:xstate'],
  network: ['base', 'api', 'client', 'pkg:dns-packet'],
  // Programs of their own: sockets are their work, and no simulator plays them.
  'network/ingress/process': [
    'base',
    'network/ingress',
    'drivers/confinement/shared-log-client.ts',
    'drivers/egress',
    'drivers/system/free-bind.ts',
    'drivers/trust.ts',
    'pkg:bcryptjs',
    'pkg:tough-cookie',
    'node:*',
  ],
  'federation/relay': ['base', 'federation', 'node:*'],
  // The core of a federation knows no objects; what runs in several clusters does.
  federation: ['base', 'consensus', 'cluster'],
  'federation/workloads': ['base', 'api', 'client', 'federation', 'cluster', 'pkg:yaml'],
  server: ['base', 'api', 'client', 'pkg:yaml'],
  telemetry: ['base', 'api', 'client', 'pkg:@noble'],
  volumes: ['base', 'cluster'],
  // A core like raft: the simulator plays it.
  'volumes/replication': ['base/*', 'volumes/record.ts'],
  'volumes/process': [
    'drivers/pod-fence',
    'base',
    'volumes',
    'drivers/plugins',
    'drivers/system/node-container.ts',
    'drivers/volume-disk.ts',
    'drivers/volume-network.ts',
    'pkg:*',
    'node:*',
  ],
  'volumes/shared': ['base', 'volumes'],
  'volumes/shared/linux': ['base', 'volumes', 'drivers', 'node:*'],
  // The process beside the node, and what it hosts.
  'telemetry/process': ['base', 'api', 'telemetry', 'kubelet', 'drivers/egress', 'drivers/trust.ts', 'pkg:*', 'node:*'],
  dashboard: ['base', 'api', 'client', 'actors', 'network', 'server', 'telemetry', 'health'],
  // Charts are rendered in the browser.
  'dashboard/helm': ['base', 'pkg:yaml'],
  // A program for browsers. Of the node it takes only types. The laboratory's figures are computed in the browser, from a file.
  page: ['base', 'dashboard', 'health/answers', 'lab', 'pkg:*'],
  // A restore reads the objects of a backup as the registry stores them, and tries the Pods that controllers build.
  backups: [
    'base',
    'api',
    'client',
    'consensus',
    'cluster',
    'server',
    'network',
    'volumes',
    'actors/cronjob/job.ts',
    'actors/daemonset/pod.ts',
    'actors/job/pod.ts',
    'actors/statefulset/identity.ts',
    'pkg:fast-xml-parser',
  ],
  // Diagnoses, incidents and their notifications. The node gives it the parts that it looks at.
  health: [
    'base',
    'api',
    'consensus',
    'client',
    'cluster',
    'actors/scheduler',
    'actors/early-moves',
    'kubelet',
    'network',
    'server',
    'telemetry',
    'backups',
  ],
  node: [
    'health',
    'backups',
    'base',
    'api',
    'consensus',
    'client',
    'cluster',
    'actors',
    'kubelet',
    'network',
    'federation',
    'server',
    'telemetry',
    'volumes',
    'dashboard',
  ],
  drivers: ['base', 'pkg:*', 'node:*'],
  // A node's process on a real machine. The commands start it; it knows none of them.
  host: [
    'base',
    'api',
    'consensus',
    'cluster',
    'kubelet',
    'server',
    'telemetry',
    'volumes',
    'backups',
    'dashboard',
    'health',
    'node',
    'drivers',
    'pkg:yaml',
    'node:*',
  ],
  // Clusters on this machine, seen from outside their processes. The commands and the laboratory both use it.
  local: ['base', 'consensus', 'health', 'node', 'drivers', 'host', 'index.cjs', 'pkg:yaml', 'node:*'],
  sim: [
    'base',
    'api',
    'consensus',
    'client',
    'federation',
    'health',
    'node',
    'actors/safeguards.ts',
    'actors/lifecycles.ts',
    'cluster/slow-leader.ts',
  ],
  search: ['base', 'api', 'consensus', 'client', 'federation', 'volumes', 'node', 'sim'],
  // The controllers and the registry, one step at a time.
  'search/model-checker': ['base', 'api', 'client', 'actors', 'server', 'sim', 'search', 'kubelet/pod/status.ts'],
  // The actors' host, around a model of the API.
  'search/worlds/host': ['base', 'api', 'client', 'actors', 'server', 'sim', 'search'],
  // The schedule and the writer of backups, around a model of volumes and places.
  'search/worlds/backups': ['base', 'api', 'consensus', 'client', 'cluster', 'volumes', 'backups', 'sim', 'search'],
  // Restores on the API and the controllers, around a model of machines.
  'search/worlds/backups/restores': [
    'base',
    'api',
    'consensus',
    'client',
    'actors',
    'server',
    'backups',
    'node',
    'sim',
    'search',
  ],
  // The visits, the judge of health and the notifications, around a model of sites.
  'search/worlds/visits': ['base', 'api', 'kubelet', 'network', 'telemetry', 'health', 'sim', 'search'],
  // An experiment is data; what plays it is given to it.
  lab: ['base', 'sim', 'search', 'pkg:yaml'],
  // The search as an engine, also without each safeguard of the actors' host.
  'lab/exhaustive': ['base', 'sim', 'search', 'lab', 'actors/safeguards.ts'],
  // The scheduler decides, in a loop without nodes.
  'lab/workload': ['base', 'api', 'actors/scheduler', 'sim', 'lab'],
  // An installed application's workloads, and the changes that may help them.
  'lab/manifests': ['base', 'api', 'lab'],
  // Experiments on controllers speak the API, with the simulator or with real processes.
  'lab/controllers': ['base', 'api', 'sim', 'lab', 'pkg:yaml'],
  // Stories speak the API, with the search, simulated nodes or real processes. Pretended Pods get the kubelet's status.
  'lab/story': ['base', 'api', 'actors', 'sim', 'search', 'lab', 'kubelet/pod/status.ts', 'kubelet/pod/tracked.ts'],
  // The API server and the controllers, without nodes around them.
  'lab/controllers/simulated': ['base', 'api', 'consensus', 'client', 'actors', 'server', 'sim', 'search', 'lab'],
  // Files, threads and real processes for the engines.
  'lab/real': [
    ...['base', 'api', 'consensus', 'client', 'cluster', 'actors', 'kubelet', 'server', 'volumes', 'health', 'node'],
    ...['drivers', 'host', 'local', 'sim', 'search', 'lab', 'pkg:*', 'node:*'],
    'network/ingress/classes.ts',
  ],
  // Whole simulated nodes behind the live view, in a browser or for a replay.
  'lab/playground': ['base', 'api', 'sim', 'lab', 'dashboard/live', 'node/version.ts'],
  'lab/playground/worker': ['api', 'lab', 'pkg:buffer'],
  // Measurements on real nodes, which are given to it.
  'lab/local': ['base', 'consensus', 'sim', 'lab', 'cluster/voters.ts'],
  // Measurements on simulated replicas, whole nodes and sites.
  'lab/simulated': [
    'base',
    'api',
    'consensus',
    'client',
    'federation',
    'node',
    'sim',
    'lab',
    'actors/safeguards.ts',
    'actors/lifecycles.ts',
    'cluster/slow-leader.ts',
  ],
};

const WHY = {
  base: 'base knows nothing of the project',
  'consensus/raft': 'the core is sans-I/O; effects are returned as values',
  'volumes/replication': 'the core is sans-I/O; the caller owns sockets, disks and the record',
  'consensus/store': 'the store is a pure state machine: no Kubernetes, HTTP, clock or randomness',
  api: 'the object model is pure; it knows no registry and no I/O',
  server: 'the API has one door for writes and one for reads: the interfaces in src/base/store',
  host: 'the commands start a node; a node knows no command',
  drivers: 'a driver knows its port and its package, nothing of the project above',
};

/** Folders that belong to the program or part of another name. */
const APART = [
  [/\/src\/federation\/(placement|services|workloads)\//, 'federation/workloads'],
  [/\/src\/telemetry\/(?!cluster\/)[^/]+\//, 'telemetry/process'],
];
/** Programs whose work is I/O. */
const PROGRAMS = [
  'volumes/process',
  'volumes/shared/linux',
  'drivers',
  'host',
  'local',
  'cli',
  'lab/real',
  'page',
  'network/ingress/process',
  'lab/playground/worker',
  'federation/relay',
  'telemetry/process',
];

/** A clone may lie in a folder that is called like one of ours. */
const ROOT = decodeURI(new URL('..', import.meta.url).pathname);

/** The path below `src`, where `actors` counts as one of its rooms; undefined for what is no product. */
function inside(filename) {
  const path = filename.replaceAll('\\', '/').replace(ROOT, '/');
  if (path.startsWith('/actors/')) return path.slice(1);
  return path.startsWith('/src/') ? path.slice(5) : undefined;
}

/** The entry of the table that counts for a file; the room where there is none. */
function placeOf(filename) {
  const path = inside(filename);
  if (path === undefined || !path.includes('/')) return undefined;
  const apart = APART.find(([pattern]) => pattern.test(`/src/${path}`));
  if (apart) return apart[1];
  const folders = path.split('/').slice(0, -1);
  for (let depth = folders.length; depth > 0; depth--) {
    const name = folders.slice(0, depth).join('/');
    if (MAY_IMPORT[name]) return name;
  }
  return folders[0];
}

const lies = (path, entry) =>
  entry.endsWith('/*')
    ? path.startsWith(entry.slice(0, -1)) && !path.slice(entry.length - 1).includes('/')
    : path === entry || path.startsWith(`${entry}/`);

function importedPath(source, filename) {
  if (source.startsWith('#src/')) return { path: source.slice(5) };
  if (source.startsWith('#actors/')) return { path: source.slice(1) };
  if (source.startsWith('.') && placeOf(filename) !== undefined) {
    // Inside one place of the table, subfolders included, relative paths are fine.
    const resolved = new URL(source, `file://${filename.replaceAll('\\', '/')}`).pathname;
    return placeOf(resolved) === placeOf(filename) ? undefined : { escapes: true };
  }
  return undefined;
}

function eachImport(check) {
  return {
    ImportDeclaration: (node) => check(node, node.source.value),
    ExportNamedDeclaration: (node) => node.source && check(node, node.source.value),
    ExportAllDeclaration: (node) => check(node, node.source.value),
    ImportExpression: (node) => node.source.type === 'Literal' && check(node, node.source.value),
  };
}

const importBoundaries = {
  create(context) {
    const place = placeOf(context.filename);
    const allowed = place && MAY_IMPORT[place];
    if (!allowed) return {};
    return eachImport((node, source) => {
      if (typeof source !== 'string') return;
      if (source.startsWith('#test/')) {
        context.report({ node, message: 'The product does not import its tests.' });
        return;
      }
      const target = importedPath(source, context.filename);
      if (target?.escapes) {
        context.report({
          node,
          message: `Across folders import '#src/…' or '#actors/…', so that each layer crossing shows (got '${source}').`,
        });
        return;
      }
      if (!target || lies(target.path, place) || placeOf(`${ROOT}src/${target.path}`) === place) return;
      // No engine may reach real processes by itself, though its room contains them.
      const ok = !lies(target.path, 'lab/real') && allowed.some((entry) => lies(target.path, entry));
      if (!ok) {
        const reason = WHY[place] ?? 'reconcilers and layers meet in stored objects and ports, never in imports';
        context.report({ node, message: `${place} may not import ${target.path}: ${reason} (docs/ARCHITECTURE.md).` });
      }
    });
  },
};

const packageHome = {
  create(context) {
    const place = placeOf(context.filename);
    const allowed = place && MAY_IMPORT[place];
    if (!allowed) return {};
    return eachImport((node, source) => {
      if (typeof source !== 'string' || source.startsWith('.') || source.startsWith('#')) return;
      if (source.startsWith('node:')) {
        if (!allowed.includes('node:*'))
          context.report({
            node,
            message: `'${source}' belongs in src/drivers behind a port, so that the simulator can replace it.`,
          });
        return;
      }
      if (allowed.includes('pkg:*') || allowed.includes(`pkg:${source.split('/')[0]}`)) return;
      context.report({
        node,
        message: `'${source}' has another home: dockerode, ws and x509 in drivers, yaml also in apiserver's bodies and in lab, msgpackr in wire, xstate in actors and its hosts (docs/ARCHITECTURE.md).`,
      });
    });
  },
};

/** What it writes at once would be there half, or empty, after a power cut. */
const wholeFiles = {
  create(context) {
    if (!['cli', 'host', 'local', 'lab/real'].includes(placeOf(context.filename))) return {};
    return {
      ImportDeclaration(node) {
        if (!['node:fs', 'node:fs/promises'].includes(node.source.value)) return;
        for (const { imported } of node.specifiers)
          if (/^writeFile(Sync)?$/.test(imported?.name))
            context.report({
              node,
              message: `'${imported.name}' leaves an empty file when the power goes: use writePrivateFileAtomically (src/host/cluster-files.ts).`,
            });
      },
    };
  },
};

const GLOBALS = {
  performance: 'Clock.monotonicMs()',
  crypto: 'the Crypto or Random port',
  setTimeout: 'Clock.after()',
  setInterval: 'Clock.after()',
  setImmediate: 'Clock.soon() or Clock.endOfTurn()',
  queueMicrotask: 'Clock.endOfTurn()',
  process: 'a setting in the config, or a port',
  Intl: 'plain code-unit comparison',
  WeakRef: 'explicit ownership',
  FinalizationRegistry: 'explicit ownership',
  fetch: 'Http.fetch()',
  console: 'the Log port',
};

function globalsUsedIn(context, program) {
  const scope = context.sourceCode.getScope(program);
  return (scope.type === 'global' ? scope : (scope.upper ?? scope)).through;
}

const portsOnly = {
  create(context) {
    const place = placeOf(context.filename);
    if (!place || PROGRAMS.includes(place)) return {};
    return {
      Program(node) {
        for (const statement of node.body) {
          const declaration = statement.type === 'ExportNamedDeclaration' ? statement.declaration : statement;
          if (declaration?.type === 'VariableDeclaration' && declaration.kind !== 'const' && !declaration.declare) {
            context.report({
              node: declaration,
              message:
                'No mutable module state: two simulated nodes share a process. Keep it in an object that the composition root makes.',
            });
          }
        }
      },
      MemberExpression(node) {
        if (node.object.type !== 'Identifier' || node.property.type !== 'Identifier' || node.computed) return;
        const name = `${node.object.name}.${node.property.name}`;
        if (name === 'Date.now') context.report({ node, message: 'Use Clock.wallMs(): the simulator owns time.' });
        if (name === 'Math.random')
          context.report({ node, message: 'Use the Random port: a failure must replay from its seed.' });
      },
      NewExpression(node) {
        if (node.callee.type === 'Identifier' && node.callee.name === 'Date' && node.arguments.length === 0) {
          context.report({ node, message: 'Use new Date(clock.wallMs()): the simulator owns time.' });
        }
      },
      'Program:exit'(node) {
        for (const reference of globalsUsedIn(context, node)) {
          const replacement = GLOBALS[reference.identifier.name];
          if (replacement) {
            context.report({
              node: reference.identifier,
              message: `'${reference.identifier.name}' is an effect; use ${replacement}, so that the simulator can replace it.`,
            });
          }
        }
      },
    };
  },
};

/** What opens a connection, by module. `*`: all that it exports. */
const CONNECTING = {
  'node:http': ['request', 'get', 'Agent', 'ClientRequest', 'WebSocket'],
  'node:https': ['request', 'get', 'Agent'],
  'node:http2': ['connect'],
  'node:net': ['connect', 'createConnection'],
  'node:tls': ['connect'],
  ws: ['WebSocket'],
  nodemailer: ['*'],
  undici: ['*'],
  axios: ['*'],
};

/** Folders and files that open connections themselves, since none of them leaves the cluster. */
const STAYS_INSIDE = [
  // The machine's own engine, sockets and ports.
  'drivers/docker',
  'drivers/cri',
  'drivers/process',
  'drivers/http/unix-socket-forward.ts',
  'drivers/socket-handover.ts',
  'drivers/volume-process.ts',
  'local/preflight.ts',
  'cli/container/tunnel.ts',
  'cli/container/privileged-port.ts',
  'lab/real/application/client-shell.ts',
  'local/inject-fault.cjs',
  'network/ingress/process/localhost-relay.ts',
  // Programs that run in Pods.
  'cli/check/probe.js',
  'lab/real/application/load-generator.js',
  'drivers/engines/demo-server.js',
  // Pods and Services.
  'drivers/engines/dial.ts',
  'drivers/probes',
  'drivers/pod-faults/http-proxy.ts',
  'drivers/dataplane',
  'drivers/datagrams',
  'drivers/host-ports',
  'drivers/relay.ts',
  'network/ingress/process/passthrough.ts',
  'network/ingress/process/pods.ts',
  'network/ingress/process/pods-http2.ts',
  // Nodes, also those of a federation: they connect in both directions, which a proxy does not allow.
  'drivers/transport.ts',
  'drivers/http/web-socket-client.ts',
  'drivers/volume-network.ts',
  'volumes/process/links/links.ts',
  'federation/relay',
  'host/examination',
  'cli/commands/image.ts',
  'cli/commands/backup/snapshot.ts',
  'lab/real/nodes/history-connection.ts',
  'lab/real/api-connection.ts',
];

const oneWayOut = {
  create(context) {
    const path = inside(context.filename);
    if (path === undefined || ['page', 'drivers/egress', ...STAYS_INSIDE].some((entry) => lies(path, entry))) return {};
    const report = (node, what) =>
      context.report({
        node,
        message: `${what} would ignore the machine's proxy and authorities: use src/drivers/egress/egress.ts or the Http port. A file that reaches only this machine or the cluster belongs in STAYS_INSIDE (.oxlint/kontiki.js).`,
      });
    const whole = (node, source) => source?.value in CONNECTING && report(node, `All of '${source.value}'`);
    return {
      ImportDeclaration({ source, specifiers, importKind }) {
        const names = CONNECTING[source.value];
        if (names === undefined || importKind === 'type') return;
        for (const one of specifiers) {
          if (one.importKind === 'type') continue;
          if (one.type !== 'ImportSpecifier' || names.includes('*')) whole(one, source);
          else if (names.includes(one.imported.name)) report(one, `'${one.imported.name}' of '${source.value}'`);
        }
      },
      ImportExpression: (node) => whole(node, node.source),
      CallExpression: (node) => node.callee.property?.name === 'getBuiltinModule' && whole(node, node.arguments[0]),
      'Program:exit'(node) {
        for (const { identifier } of globalsUsedIn(context, node))
          if (['fetch', 'WebSocket', 'EventSource'].includes(identifier.name))
            report(identifier, `'${identifier.name}'`);
      },
    };
  },
};

export default {
  meta: { name: 'kontiki' },
  rules: {
    'import-boundaries': importBoundaries,
    'package-home': packageHome,
    'ports-only': portsOnly,
    'whole-files': wholeFiles,
    'one-way-out': oneWayOut,
    ...ALIAS_RULES,
    ...COPY_RULES,
    ...FILE_RULES,
    ...LAYOUT_RULES,
    ...MESSAGE_RULES,
    ...RATCHET_RULES,
  },
};
