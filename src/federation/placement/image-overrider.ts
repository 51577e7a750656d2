/** Applies image overrides, which change the registry, repository or tag of an image name. */

export interface ImageOverrider {
  component: 'Registry' | 'Repository' | 'Tag';
  operator: 'add' | 'remove' | 'replace';
  value?: string;
  /** A JSON pointer to the single image field that the override applies to. */
  predicate?: { path: string };
}

interface ImageParts {
  Registry: string;
  Repository: string;
  /** The tag or digest, including its `:` or `@`. */
  Tag: string;
}

/**
 * Applies an override to an image name. `add` appends the value to the selected component (registry, repository or
 * tag), or creates the component if it is absent.
 */
export function applyImageOverride(image: string, { component, operator, value = '' }: ImageOverrider): string {
  const parts = partsOf(image);
  if (component === 'Tag') parts.Tag = changedTag(parts.Tag, operator, value);
  else parts[component] = operator === 'remove' ? '' : operator === 'add' ? parts[component] + value : value;
  return `${parts.Registry}${parts.Registry === '' || parts.Repository === '' ? '' : '/'}${parts.Repository}${parts.Tag}`;
}

function changedTag(tag: string, operator: ImageOverrider['operator'], value: string): string {
  if (operator === 'remove') return '';
  if (operator === 'add' && tag !== '') return tag + value;
  // A digest is `algorithm:hex`; a tag has no colon.
  return value === '' ? '' : `${value.includes(':') ? '@' : ':'}${value}`;
}

function partsOf(image: string): ImageParts {
  const at = image.indexOf('@');
  const colon = image.lastIndexOf(':');
  const end = at === -1 ? (colon > image.lastIndexOf('/') ? colon : image.length) : at;
  const name = image.slice(0, end);
  const slash = name.indexOf('/');
  const host = slash === -1 ? '' : name.slice(0, slash);
  const isHost = /[.:]/u.test(host) || host === 'localhost';
  return { Registry: isHost ? host : '', Repository: isHost ? name.slice(slash + 1) : name, Tag: image.slice(end) };
}
