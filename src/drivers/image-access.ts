/**
 * Decides who may use the images that this node has pulled (KEP-2535): users with a login that a registry has accepted for
 * the image, and everyone if it needed none. The records are kept in a file, so that a restart of the node opens no image to
 * others. Nodes of a local cluster share an engine, so each reads the records of all.
 */
import { createHmac, randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { Fault, messageOf } from '#src/base/fault.ts';
import { fullImageName, repositoryOf } from '#src/base/image-reference.ts';
import type { CredentialHolder, ImageVerification, RegistryCredentials } from '#src/base/ports/runtime.ts';

/** The file of the notes in the `runtime` folder of a node's data directory. */
const FILE = 'image-access.json';
/** The file that marks the folder with the data directories of a local cluster. */
const SHAPE = 'cluster.json';
/** The most logins that are kept of one repository. For further logins the registry is asked each time, as in Kubernetes. */
const LOGINS_MAX = 100;
/** The number of noted images above which those that the engine no longer has are dropped. */
const IMAGES_MAX = 1000;

/** An image that is here, and how a Pod names it. */
export interface PresentImage {
  imageId: string;
  image: string;
  /** It was loaded into the cluster under this name, whoever has pulled it under another. */
  isLoaded?: boolean;
}

export interface ImageAccess {
  mayUse(present: PresentImage, logins: readonly RegistryCredentials[]): boolean;
  /**
   * Runs `pull`, and records who may use the image: holders of the login that the registry accepted, or everyone if there was
   * none. During the pull, and after a crash in it, every use is checked. `before` is the id of the image that had the name;
   * an image that the machine's owner loaded stays open to all. Faults: RUNTIME_IMAGE_PULL if the record cannot be written.
   */
  whilePulling<T extends { imageId: string; login: RegistryCredentials | undefined }>(
    image: string,
    before: string | undefined,
    pull: () => Promise<T>,
  ): Promise<T>;
  /** The owner of the machine has brought it again, for all. */
  open(present: PresentImage): void;
  /** Returns true if it is time to call `keepOnly` with the images that exist. */
  isFull(): boolean;
  /** Forgets all images that the engine no longer has. */
  keepOnly(imageIds: ReadonlySet<string>): void;
}

interface KnownLogin {
  /** The digest of name and password; absent: they are unknown. */
  digest?: string;
  holder?: string;
}
/** The known logins by repository. */
type Known = Record<string, { isForAll?: boolean; logins: KnownLogin[] }>;
interface Notes {
  salt: string;
  /** The notes by the engine's id of the image. */
  images: Record<string, Known>;
  /** The pulls under way by full name: the id of the image that had the name before and was for all. */
  pulling: Record<string, string>;
}

const holderText = ({ kind, namespace, name, uid }: CredentialHolder): string => `${kind} ${namespace}/${name} ${uid}`;

function knownLogin({ salt }: Notes, { username, password, holder }: RegistryCredentials): KnownLogin {
  const named = JSON.stringify([username, password]);
  return {
    // Other nodes report only the holder of a login: without a user name the digest would be the same for all.
    ...(username === '' ? {} : { digest: createHmac('sha256', salt).update(named).digest('hex') }),
    ...(holder ? { holder: holderText(holder) } : {}),
  };
}

/** A Secret with a new password is still the one that was good; so is another one with the same. */
const isAccepted = (known: readonly KnownLogin[], { digest, holder }: KnownLogin): boolean =>
  known.some(
    (one) => (digest !== undefined && one.digest === digest) || (holder !== undefined && one.holder === holder),
  );

const isAllowed = (image: string, allowlist: readonly string[] = []): boolean => {
  const repository = repositoryOf(image);
  return allowlist.some((entry) =>
    entry.endsWith('/*') ? repository.startsWith(entry.slice(0, -1)) : repositoryOf(entry) === repository,
  );
};

/** `directory`: the `runtime` folder of the node; absent: nothing outlives the process. */
export function createImageAccess(
  directory: string | undefined,
  { policy, allowlist }: ImageVerification = { policy: 'NeverVerifyPreloadedImages' },
): ImageAccess {
  const file = directory === undefined ? undefined : join(directory, FILE);
  const own = (file === undefined ? undefined : readNotes(file)) ?? {
    salt: randomBytes(16).toString('hex'),
    images: {},
    pulling: {},
  };
  /** The number of this process's pulls by full name. */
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
      throw new Fault('RUNTIME_IMAGE_PULL', `cannot write ${file}: ${messageOf(error)}`, 'later', error);
    }
  };

  const saveIfPossible = (): void => {
    try {
      save();
    } catch {
      // A full disk: this change is written with the next one. Until then the image counts as being pulled.
    }
  };

  function add({ imageId, image }: PresentImage, login: RegistryCredentials | undefined): void {
    const known = ((own.images[imageId] ??= {})[repositoryOf(image)] ??= { logins: [] });
    // A login of the node itself is that of all its Pods.
    if (login?.holder === undefined) known.isForAll = true;
    else {
      const fresh = knownLogin(own, login);
      const isSame = (one: KnownLogin): boolean => one.digest === fresh.digest && one.holder === fresh.holder;
      if (known.logins.some(isSame) || known.logins.length >= LOGINS_MAX) return;
      known.logins.push(fresh);
    }
    saveIfPossible();
  }

  const isBrought = (present: PresentImage): boolean =>
    policy === 'NeverVerifyPreloadedImages' && (present.isLoaded === true || !isPulled(present, [own, ...others()]));

  return {
    mayUse(present, logins) {
      if (policy === 'NeverVerify') return true;
      if (isBrought(present)) return true;
      if (policy === 'NeverVerifyAllowlistedImages' && isAllowed(present.image, allowlist)) return true;
      for (const notes of [own, ...others()]) {
        const known = notes.images[present.imageId]?.[repositoryOf(present.image)];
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

/** Returns true if a node has pulled the image. Other images were brought by the owner of the machine. */
const isPulled = ({ imageId, image }: PresentImage, all: readonly Notes[]): boolean =>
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

/** The notes of the other nodes of a local cluster, read again when they have changed. */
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
      return undefined; // That node has pulled nothing, or is gone.
    }
  };
  return () => {
    if (directory === undefined || !existsSync(join(cluster, SHAPE))) return [];
    return readdirSync(cluster).flatMap((name) =>
      name === basename(data) ? [] : (read(join(cluster, name, 'runtime', FILE)) ?? []),
    );
  };
}
