/**
 * Decides who may use the images that this node has pulled (KEP-2535): users with credentials that a registry has
 * accepted for the image, or everyone if it needed none. The records are kept in a file, so that a restart of the node
 * does not expose an image to others. The nodes of a local cluster share an engine, so each reads the records of all.
 */
import { createHmac, randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { fullImageName, imageRepositoryOf } from '#src/base/image-reference.ts';
import type { ImagePullCredentialSource, ImageVerification, RegistryCredentials } from '#src/base/ports/runtime.ts';

/** The file with the access records, in the `runtime` folder of a node's data directory. */
const FILE = 'image-access.json';
/** The file that marks a folder as a local cluster, whose subfolders are its nodes' data directories. */
const SHAPE = 'cluster.json';
/**
 * The maximum number of credentials recorded per repository. Further credentials are checked with the registry each
 * time, as in Kubernetes.
 */
const LOGINS_MAX = 100;
/** When more images than this are recorded, those that the engine no longer has are dropped. */
const IMAGES_MAX = 1000;

/** A locally present image, and the name by which a Pod refers to it. */
export interface LocalImageRef {
  imageId: string;
  image: string;
  /** True if the image was loaded into the cluster under this name, regardless of who pulled it under another name. */
  isLoaded?: boolean;
}

export interface ImageAccessControl {
  mayUse(present: LocalImageRef, logins: readonly RegistryCredentials[]): boolean;
  /**
   * Runs `pull`, and records who may use the image: holders of the credentials that the registry accepted, or everyone
   * if none were needed. During the pull, and after a crash in it, every use is checked. `before` is the id of the
   * image that previously had the name; an image that the machine's owner loaded stays open to all.
   * @throws RUNTIME_IMAGE_PULL if the record cannot be written.
   */
  whilePulling<T extends { imageId: string; login: RegistryCredentials | undefined }>(
    image: string,
    before: string | undefined,
    pull: () => Promise<T>,
  ): Promise<T>;
  /** Allows everyone to use an image, because the machine's owner has loaded it again. */
  open(present: LocalImageRef): void;
  /** Returns true if so many images are recorded that `keepOnly` should be called to drop the deleted ones. */
  isFull(): boolean;
  /** Forgets all images that the engine no longer has. */
  keepOnly(imageIds: ReadonlySet<string>): void;
}

interface KnownLogin {
  /** The digest of the user name and password; absent if they are unknown. */
  digest?: string;
  holder?: string;
}
/** The accepted credentials, keyed by repository. */
type Known = Record<string, { isForAll?: boolean; logins: KnownLogin[] }>;
interface Notes {
  salt: string;
  /** The access records, keyed by the engine's image id. */
  images: Record<string, Known>;
  /**
   * The pulls in progress, keyed by full image name. The value is the id of the image that previously had the name and
   * was open to all.
   */
  pulling: Record<string, string>;
}

const holderText = ({ kind, namespace, name, uid }: ImagePullCredentialSource): string =>
  `${kind} ${namespace}/${name} ${uid}`;

function knownLogin({ salt }: Notes, { username, password, holder }: RegistryCredentials): KnownLogin {
  const named = JSON.stringify([username, password]);
  return {
    // Credentials reported by another node name only their Secret (`holder`), and have no user name or password. Their
    // digests would all be equal, so none is stored.
    ...(username === '' ? {} : { digest: createHmac('sha256', salt).update(named).digest('hex') }),
    ...(holder ? { holder: holderText(holder) } : {}),
  };
}

/**
 * Credentials are accepted if they come from a Secret that was accepted before, even with a new password, or if they
 * equal accepted credentials from another Secret.
 */
const isAccepted = (known: readonly KnownLogin[], { digest, holder }: KnownLogin): boolean =>
  known.some(
    (one) => (digest !== undefined && one.digest === digest) || (holder !== undefined && one.holder === holder),
  );

const isAllowed = (image: string, allowlist: readonly string[] = []): boolean => {
  const repository = imageRepositoryOf(image);
  return allowlist.some((entry) =>
    entry.endsWith('/*') ? repository.startsWith(entry.slice(0, -1)) : imageRepositoryOf(entry) === repository,
  );
};

/**
 * Creates the image access records. `directory` is the node's `runtime` folder; without it the records are kept only in
 * memory.
 */
export function createImageAccessControl(
  directory: string | undefined,
  { policy, allowlist }: ImageVerification = { policy: 'NeverVerifyPreloadedImages' },
): ImageAccessControl {
  const file = directory === undefined ? undefined : join(directory, FILE);
  const own = (file === undefined ? undefined : readNotes(file)) ?? {
    salt: randomBytes(16).toString('hex'),
    images: {},
    pulling: {},
  };
  /** The number of pulls that this process is running, keyed by full image name. */
  const running = new Map<string, number>();
  const others = createNeighbours(directory);

  function save(): void {
    if (file === undefined) return;
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(`${file}.new`, JSON.stringify(own), { mode: 0o600 });
    renameSync(`${file}.new`, file);
  }

  const saveSurely = (): void => {
    try {
      save();
    } catch (error) {
      throw new KontikiError('RUNTIME_IMAGE_PULL', `cannot write ${file}: ${errorMessageOf(error)}`, 'later', error);
    }
  };

  const saveIfPossible = (): void => {
    try {
      save();
    } catch {
      // The disk is full, so this change is written with the next one. Until then the image counts as being pulled.
    }
  };

  function add({ imageId, image }: LocalImageRef, login: RegistryCredentials | undefined): void {
    const known = ((own.images[imageId] ??= {})[imageRepositoryOf(image)] ??= { logins: [] });
    // The node's own credentials apply to all of its Pods.
    if (login?.holder === undefined) known.isForAll = true;
    else {
      const fresh = knownLogin(own, login);
      const isSame = (one: KnownLogin): boolean => one.digest === fresh.digest && one.holder === fresh.holder;
      if (known.logins.some(isSame) || known.logins.length >= LOGINS_MAX) return;
      known.logins.push(fresh);
    }
    saveIfPossible();
  }

  const isBrought = (present: LocalImageRef): boolean =>
    policy === 'NeverVerifyPreloadedImages' && (present.isLoaded === true || !isPulled(present, [own, ...others()]));

  return {
    mayUse(present, logins) {
      if (policy === 'NeverVerify') return true;
      if (isBrought(present)) return true;
      if (policy === 'NeverVerifyAllowlistedImages' && isAllowed(present.image, allowlist)) return true;
      for (const notes of [own, ...others()]) {
        const known = notes.images[present.imageId]?.[imageRepositoryOf(present.image)];
        if (known?.isForAll) return true;
        const login = known && logins.find((one) => isAccepted(known.logins, knownLogin(notes, one)));
        if (login?.holder !== undefined) add(present, login);
        if (login !== undefined) return true;
      }
      return false;
    },
    async whilePulling(image, before, pull) {
      const name = fullImageName(image);
      const open = before !== undefined && isBrought({ imageId: before, image }) ? before : '';
      running.set(name, (running.get(name) ?? 0) + 1);
      try {
        if (own.pulling[name] === undefined) {
          own.pulling[name] = open;
          saveSurely();
        }
        const done = await pull();
        if (done.imageId !== open) add({ imageId: done.imageId, image }, done.login);
        return done;
      } finally {
        const left = (running.get(name) ?? 1) - 1;
        running.set(name, left);
        if (left === 0) {
          running.delete(name);
          delete own.pulling[name];
          saveIfPossible();
        }
      }
    },
    open(present) {
      if (isPulled(present, [own, ...others()])) add(present, undefined);
    },
    isFull: () => Object.keys(own.images).length > IMAGES_MAX,
    keepOnly(imageIds) {
      const gone = Object.keys(own.images).filter((imageId) => !imageIds.has(imageId));
      for (const imageId of gone) delete own.images[imageId];
      if (gone.length > 0) saveIfPossible();
    },
  };
}

/** Returns true if a node has pulled the image. All other images were loaded by the machine's owner. */
const isPulled = ({ imageId, image }: LocalImageRef, all: readonly Notes[]): boolean =>
  all.some(({ images, pulling }) => {
    const open = pulling[fullImageName(image)];
    return images[imageId] !== undefined || (open !== undefined && open !== imageId);
  });

function readNotes(file: string): Notes | undefined {
  try {
    const notes = JSON.parse(readFileSync(file, 'utf8')) as Partial<Notes> | null;
    const isWhole =
      typeof notes?.salt === 'string' && notes.images instanceof Object && notes.pulling instanceof Object;
    return isWhole ? (notes as Notes) : undefined;
  } catch {
    return undefined; // There is no file yet.
  }
}

/** Returns a reader for the records of the other nodes of a local cluster, which reloads them when they change. */
function createNeighbours(directory: string | undefined): () => Notes[] {
  const data = dirname(directory ?? '');
  const cluster = dirname(data);
  const kept = new Map<string, { changed: string; notes: Notes | undefined }>();
  const read = (file: string): Notes | undefined => {
    try {
      const { mtimeMs, size, ino } = statSync(file);
      const changed = `${mtimeMs} ${size} ${ino}`;
      let known = kept.get(file);
      if (known?.changed !== changed) kept.set(file, (known = { changed, notes: readNotes(file) }));
      return known.notes;
    } catch {
      return undefined; // The neighbouring node has pulled no image, or no longer exists.
    }
  };
  return () => {
    if (directory === undefined || !existsSync(join(cluster, SHAPE))) return [];
    return readdirSync(cluster).flatMap((name) =>
      name === basename(data) ? [] : (read(join(cluster, name, 'runtime', FILE)) ?? []),
    );
  };
}
