/** Real targets for backups: OpenSSH's SFTP server and rclone's S3 server, on a directory. */
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { createServer, type AddressInfo } from 'node:net';
import { join } from 'node:path';
import type { Credentials, TargetPlace } from '../../../src/api/backups/target.js';
import { must } from './command.js';
import { eventually } from '../../support/eventually.js';

export const PASSPHRASE = 'a passphrase with $pecial "characters"';

export interface BackupServer {
  readonly place: TargetPlace;
  readonly credentials: Credentials;
  /** For skein's commands, after the URL. */
  readonly flags: readonly string[];
  /** The repository's files. */
  readonly directory: string;
  stop(): Promise<void>;
}

/** Resolves with the port that it took. */
async function serve(rclone: string, args: readonly string[]): Promise<{ port: string; stop: () => Promise<void> }> {
  // Not --dir-cache-time=0s: rclone then expires each directory in a busy loop, and soon takes minutes to answer.
  const child: ChildProcess = spawn(rclone, ['serve', ...args, '--config=/dev/null'], {
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const ended = once(child, 'exit');
  let log = '';
  child.stderr?.on('data', (text: Buffer) => (log += log.length < 10_000 ? text.toString() : ''));
  const stop = async () => {
    child.kill('SIGKILL');
    await ended;
  };
  try {
    const { value: port } = await eventually('rclone listens', 60_000, () =>
      Promise.resolve(/ on \S*:(\d+)\D/.exec(log)?.[1]),
    );
    return { port, stop };
  } catch (cause) {
    await stop();
    throw new Error(`rclone did not start: ${log}`, { cause });
  }
}

export const generateKey = (file: string): Promise<string> =>
  must('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', file]);

async function prepare(folder: string) {
  const [root, passphrase] = [join(folder, 'root'), join(folder, 'passphrase')];
  await mkdir(root, { recursive: true });
  await writeFile(passphrase, `${PASSPHRASE}\n`);
  return { root, passphrase };
}

/** Starts one `sshd -i` for each connection, which takes only the generated key and offers only SFTP. Needs root. */
export async function sftpServer(folder: string, address = '127.0.0.1'): Promise<BackupServer> {
  const { root, passphrase } = await prepare(folder);
  const [hostKey, sshKey] = [join(folder, 'host-key'), join(folder, 'ssh-key')];
  await Promise.all([hostKey, sshKey].map(generateKey));
  // Its service would have made it.
  await mkdir('/run/sshd', { recursive: true });
  const options = [
    `AuthorizedKeysFile=${sshKey}.pub`,
    'AuthenticationMethods=publickey',
    'StrictModes=no',
    'UsePAM=yes',
    'DisableForwarding=yes',
    'Subsystem=sftp internal-sftp',
    'ForceCommand=internal-sftp',
  ].flatMap((option) => ['-o', option]);
  const server = createServer({ pauseOnConnect: true }, (socket) => {
    spawn('/usr/sbin/sshd', ['-i', '-f', '/dev/null', '-h', hostKey, ...options], {
      stdio: [socket, socket, 'ignore'],
    }).unref();
    socket.destroy();
  }).listen(0, address);
  await once(server, 'listening');
  const directory = join(root, 'cluster');
  return {
    place: {
      url: `sftp://root@${address}:${(server.address() as AddressInfo).port}/${directory}`,
      hostKey: await readFile(`${hostKey}.pub`, 'utf8'),
    },
    credentials: { passphrase: PASSPHRASE, sshKey: await readFile(sshKey, 'utf8') },
    flags: ['--passphrase-file', passphrase, '--ssh-key-file', sshKey, '--host-key-file', `${hostKey}.pub`],
    directory,
    stop: async () => {
      await once(server.close(), 'close');
    },
  };
}

/** Needs rclone 1.65 or later. Serves HTTPS with a certificate of its own. */
export async function s3Server(rclone: string, folder: string, address = '127.0.0.1'): Promise<BackupServer> {
  const { root, passphrase } = await prepare(folder);
  const [file, cert, key] = ['credentials', 'cert.pem', 'key.pem'].map((name) => join(folder, name)) as [
    string,
    string,
    string,
  ];
  const credentials = { passphrase: PASSPHRASE, accessKeyId: 'backups', secretAccessKey: 'only/for+tests' };
  await writeFile(
    file,
    `AWS_ACCESS_KEY_ID=${credentials.accessKeyId}\nAWS_SECRET_ACCESS_KEY=${credentials.secretAccessKey}\n`,
  );
  const subject = ['-subj', '/CN=s3', '-addext', `subjectAltName=IP:${address}`];
  await must('openssl', ['req', '-x509', '-newkey', 'rsa:2048', '-nodes', ...subject, '-keyout', key, '-out', cert]);
  await mkdir(join(root, 'backups'), { recursive: true });
  const keys = `--auth-key=${credentials.accessKeyId},${credentials.secretAccessKey}`;
  const { port, stop } = await serve(rclone, [
    's3',
    root,
    `--addr=${address}:0`,
    keys,
    `--cert=${cert}`,
    `--key=${key}`,
  ]);
  return {
    place: { url: `s3:https://${address}:${port}/backups/cluster`, caBundle: await readFile(cert, 'utf8') },
    credentials,
    flags: ['--passphrase-file', passphrase, '--credentials-file', file, '--ca-file', cert],
    directory: join(root, 'backups/cluster'),
    stop,
  };
}
