/** Checks that an image's name is valid by the distribution's reference grammar. Pure. */

const DOMAIN_PART = '[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?';
const DOMAIN = `(?:${DOMAIN_PART}(?:\\.${DOMAIN_PART})*|\\[[a-fA-F0-9:]+\\])(?::[0-9]+)?`;
const PATH_PART = '[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*';
const REFERENCE = new RegExp(
  `^(?:${DOMAIN}/)?(${PATH_PART}(?:/${PATH_PART})*)(?::\\w[\\w.-]{0,127})?(?:@[A-Za-z][A-Za-z0-9]*(?:[-_+.][A-Za-z][A-Za-z0-9]*)*:[0-9a-fA-F]{32,})?$`,
);
const NAME_MAX = 255;
const DIGEST_ALONE = /^[a-f0-9]{64}$/;

/** The message that Kubernetes puts into the Pod's status for an invalid image name; undefined if the name is valid. */
export function invalidImageNameMessage(image: string): string | undefined {
  const why = flawOf(image);
  return why === undefined
    ? undefined
    : `Failed to apply default image tag "${image}": couldn't parse image name "${image}": ${why}`;
}

function flawOf(image: string): string | undefined {
  if (DIGEST_ALONE.test(image)) return `invalid repository name (${image}), cannot specify 64-byte hexadecimal strings`;
  const slash = image.indexOf('/');
  const first = image.slice(0, slash);
  const hasDomain = slash >= 0 && (/[.:]/.test(first) || first === 'localhost' || first !== first.toLowerCase());
  const rest = hasDomain ? image.slice(slash + 1) : image;
  const [path = ''] = rest.split(/[:@]/);
  if (path !== path.toLowerCase())
    return `invalid reference format: repository name (${hasDomain || path.includes('/') ? path : `library/${path}`}) must be lowercase`;
  const [, name] = REFERENCE.exec(image) ?? [];
  if (name === undefined) return 'invalid reference format';
  return name.length > NAME_MAX ? `repository name must not be more than ${NAME_MAX} characters` : undefined;
}
