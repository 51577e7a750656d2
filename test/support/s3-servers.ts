/** Real S3 servers on loopback: MinIO and SeaweedFS. `.ci/run` installs both from conda-forge. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { freePort } from './free-port.ts';
import { eventually, type Lab } from './lab.ts';
import { onPath } from './on-path.ts';
import type { ServedAs } from './served-as.ts';

export const S3_LOGIN = { id: 'backup-key', secret: 'backup-secret' };
export const S3_ENVIRONMENT = { AWS_ACCESS_KEY_ID: S3_LOGIN.id, AWS_SECRET_ACCESS_KEY: S3_LOGIN.secret };
/** With a host name below this domain, the servers take its first part for the bucket. */
export const S3_DOMAIN = 's3.test';
/** The variables with which MinIO has that login and domain, serves no console, and contacts nobody. */
export const MINIO_ENVIRONMENT = {
  MINIO_ROOT_USER: S3_LOGIN.id,
  MINIO_ROOT_PASSWORD: S3_LOGIN.secret,
  MINIO_DOMAIN: S3_DOMAIN,
  MINIO_BROWSER: 'off',
  MINIO_UPDATE: 'off',
};
/** The arguments with which curl signs a request. */
export const CURL_S3_FLAGS = ['--aws-sigv4', 'aws:amz:us-east-1:s3', '--user', `${S3_LOGIN.id}:${S3_LOGIN.secret}`];

export type S3ServerKind = 'MinIO' | 'SeaweedFS';

export const s3ServerProgram = (kind: S3ServerKind): string | undefined => onPath(kind === 'MinIO' ? 'minio' : 'weed');

export interface S3Server {
  endpoint: string;
  /** Kills the server, and starts it again with its data. */
  halt: () => Promise<void>;
  resume: () => Promise<void>;
  stop: () => Promise<void>;
}

/** Starts a server with the bucket `backups`; with `lab`, in its network namespace. Only MinIO takes a certificate. */
export async function startS3Server(
  kind: S3ServerKind,
  { lab, certificate }: { lab?: Lab; certificate?: ServedAs } = {},
): Promise<S3Server> {
  const folder = mkdtempSync(join(tmpdir(), 'kt-s3-'));
  const [port = 0, ...others] = await Promise.all(Array.from({ length: 8 }, freePort));
  const inNetns = lab === undefined ? [] : ['nsenter', `--net=/run/netns/${lab.id}`];
  const flags = kind === 'MinIO' ? minioFlags(folder, port, certificate) : seaweedFlags(folder, port, others);
  const [program = '', ...args] = [...inNetns, s3ServerProgram(kind) ?? kind, ...flags];
  const env = {
    PATH: process.env['PATH'],
    HOME: folder,
    KONTIKI_LAB: lab?.id,
    ...MINIO_ENVIRONMENT,
    ...S3_ENVIRONMENT,
  };
  const start = () => {
    const child = spawn(program, args, { env, cwd: folder, stdio: 'ignore' });
    return { child, exited: once(child, 'exit') };
  };
  let running = start();
  const halt = async (): Promise<void> => {
    running.child.kill('SIGKILL');
    await running.exited;
  };
  const stop = async (): Promise<void> => {
    await halt();
    rmSync(folder, { recursive: true });
  };
  const endpoint = `${certificate ? 'https' : 'http'}://127.0.0.1:${port}`;
  const [curl = '', ...rest] = [...inNetns, 'curl', '-sSfk', '--noproxy', '*', '-m', '20', ...CURL_S3_FLAGS];
  const unsigned = ['-H', 'x-amz-content-sha256: UNSIGNED-PAYLOAD'];
  await eventually(`${kind} creates a bucket`, 30_000, () =>
    promisify(execFile)(curl, [...rest, ...unsigned, '-X', 'PUT', `${endpoint}/backups`]),
  ).catch(async (error: unknown) => {
    await stop();
    throw error;
  });
  const resume = async (): Promise<void> => {
    running = start();
    await eventually(`${kind} answers`, 60_000, () =>
      promisify(execFile)(curl, [...rest, ...unsigned, `${endpoint}/backups`]),
    );
  };
  return { endpoint, halt, resume, stop };
}

function minioFlags(folder: string, port: number, certificate: ServedAs | undefined): string[] {
  const certificates = join(folder, 'certs');
  mkdirSync(certificates);
  if (certificate !== undefined) {
    writeFileSync(join(certificates, 'public.crt'), certificate.certificatePem);
    writeFileSync(join(certificates, 'private.key'), certificate.privateKeyPem);
  }
  return ['server', '--quiet', '--address', `127.0.0.1:${port}`, '--certs-dir', certificates, join(folder, 'data')];
}

function seaweedFlags(folder: string, port: number, others: number[]): string[] {
  const parts = [
    's3.port.grpc',
    ...['master', 'volume', 'filer'].flatMap((one) => [`${one}.port`, `${one}.port.grpc`]),
  ];
  return [
    'server',
    `-dir=${folder}`,
    '-ip=127.0.0.1',
    '-ip.bind=127.0.0.1',
    '-master.telemetry=false',
    '-master.volumeSizeLimitMB=64',
    '-volume.max=64',
    '-s3',
    `-s3.port=${port}`,
    '-s3.port.iceberg=0',
    `-s3.domainName=${S3_DOMAIN}`,
    ...parts.map((name, at) => `-${name}=${others[at]}`),
  ];
}
