/**
 * A lint rule against code that depends on the wording of a message, so that any message can be reworded safely. It has
 * no types: it knows a message by its name, and follows the constants of the file.
 */

/** The files that read messages whose wording is not ours, each with whose it is. */
const FOREIGN_TEXTS = {
  'src/api/validation/': "Kubernetes' validation errors",
  'src/backups/restore/restore.ts': "Kubernetes' validation errors",
  'src/server/registry/writes/ratchet.ts': "Kubernetes' validation errors",
  'src/dashboard/deployment-changes.ts': "Kubernetes' Events",
  'src/backups/places/s3-client.ts': 'S3 servers',
  'src/backups/places/s3-retention.ts': 'S3 servers',
  'src/backups/places/s3-target.ts': 'S3 servers',
  'src/search/model-checker/reconciler/limits.ts': "the libraries of a user's reconciler",
  'src/base/re2.ts': 'RE2',
  'src/base/http-errors.ts': 'Node',
  'src/cli/usage.ts': 'Node',
  'src/server/apiserver/yaml-body.ts': 'Node',
  'src/cluster/join-errors.ts': 'OpenSSL',
  'src/telemetry/notify/services/deliver.ts': 'OpenSSL and Node',
  'src/drivers/transport.ts': 'OpenSSL and ws',
  'src/drivers/cri/exec-sync.ts': 'containerd',
  'src/drivers/cri/sandboxes.ts': 'containerd',
  'src/drivers/cri/states.ts': 'containerd',
  'src/drivers/engines/ctr.ts': 'containerd',
  'src/drivers/dataplane/conntrack.ts': 'conntrack',
  'src/drivers/dataplane/forwarding-rules.ts': 'iptables',
  'src/drivers/dataplane/service-nftables.ts': 'nft',
  'src/drivers/docker/containers.ts': 'Docker',
  'src/drivers/docker/engine.ts': 'Docker',
  'src/drivers/docker/engine-lock.ts': 'Docker',
  'src/drivers/docker/sandboxless-containers.ts': 'Docker',
  'src/drivers/docker/snap.ts': 'Docker',
  'src/drivers/engines/image-archive.ts': 'tar-stream',
  'src/kontiki.js': 'the dynamic linker',
  'src/health/why/container-remedies.ts': 'container engines',
  'src/health/why/containers.ts': "Kubernetes' Events",
  'src/health/why/pods.ts': "Kubernetes' Events",
  'src/health/why/refused-writes.ts': "Kubernetes' admission errors",
  'src/volumes/process/devices/device.ts': 'util-linux',
  'src/volumes/process/mounts/mount-points.ts': 'util-linux',
  'src/volumes/process/devices/formats.ts': 'mkfs',
};

/** The names of variables, properties and functions that give a message. */
const MESSAGE = /^(?:message|why|reason|cause|problem|error|failure|refusal)$|(?:Message|MessageOf|Reason|[a-z]Error)$/;
const STRING_SEARCHES = [
  'includes',
  'startsWith',
  'endsWith',
  'indexOf',
  'search',
  'match',
  'matchAll',
  'replace',
  'replaceAll',
  'split',
];
const REGEXP_SEARCHES = ['test', 'exec'];
const CONVERSIONS = ['toLowerCase', 'trim', 'slice', 'replace'];

/** A word, as opposed to the punctuation and escapes with which a message is only cut or formatted. */
const WORD = /(?<!\\)[a-z]{3}/i;
/** Codes, such as Kubernetes' reason `ErrImagePull`, or `EADDRINUSE|CLI_PORT_TAKEN` in the output of a process. */
const CODES = /^(?:[A-Z][a-z]+){2,}$|^[A-Z_|]+$/;

const noMessageMatching = {
  create(context) {
    if (Object.keys(FOREIGN_TEXTS).some((path) => context.filename.includes(`/${path}`))) return {};

    function initializerOf(identifier) {
      let scope = context.sourceCode.getScope(identifier);
      while (scope && !scope.set.has(identifier.name)) scope = scope.upper;
      const declaration = scope?.set.get(identifier.name).defs[0]?.node;
      return declaration?.id?.type === 'Identifier' ? declaration.init : undefined;
    }

    function isMessage(node) {
      switch (node?.type) {
        case 'Identifier':
          return MESSAGE.test(node.name) || isMessage(initializerOf(node));
        case 'MemberExpression':
          return MESSAGE.test(node.property.name ?? node.property.value);
        case 'CallExpression':
          if (node.callee.name === 'String') return isMessage(node.arguments[0]);
          return isMessage(CONVERSIONS.includes(node.callee.property?.name) ? node.callee.object : node.callee);
        case 'LogicalExpression':
          return isMessage(node.left);
        case 'ChainExpression':
        case 'TSNonNullExpression':
        case 'TSAsExpression':
          return isMessage(node.expression);
        default:
          return false;
      }
    }

    /** The text that this file spells out. An imported constant has none, since its writer uses it too. */
    function textOf(node) {
      if (node?.type === 'Identifier') return textOf(initializerOf(node));
      if (node?.type === 'NewExpression') return textOf(node.arguments[0]);
      if (node?.type === 'TemplateLiteral') return node.quasis.map(({ value }) => value.raw).join('%');
      return node?.regex?.pattern ?? (typeof node?.value === 'string' ? node.value : '');
    }

    function check(subject, pattern) {
      if (!isMessage(subject)) return;
      const text = textOf(pattern);
      if (!WORD.test(text) || CODES.test(text)) return;
      context.report({
        node: pattern,
        message:
          "This depends on the wording of a message: compare a code. Where only text arrives, share a constant with its writer (src/base/fixed-texts.ts). A file that reads another program's messages belongs in FOREIGN_TEXTS (.oxlint/messages.js).",
      });
    }

    // A single word that is compared as a whole is a code.
    const checkEquality = (subject, value) =>
      value?.type === 'Literal' && textOf(value).includes(' ') && check(subject, value);

    return {
      CallExpression({ callee, arguments: [first] }) {
        if (STRING_SEARCHES.includes(callee.property?.name)) check(callee.object, first);
        else if (REGEXP_SEARCHES.includes(callee.property?.name)) check(first, callee.object);
      },
      BinaryExpression({ operator, left, right }) {
        if (operator === '===' || operator === '!==') checkEquality(left, right);
      },
      SwitchCase: ({ parent, test }) => checkEquality(parent.discriminant, test),
    };
  },
};

export const MESSAGE_RULES = { 'no-message-matching': noMessageMatching };
