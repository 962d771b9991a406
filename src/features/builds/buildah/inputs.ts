/** The files that configure Buildah in its sandbox, and those that describe one build. Pure. */
import { createHash } from 'node:crypto';
import { IMAGE_CONTEXT, type BuildOptions } from '../../../api/skein/builds.js';
import type { TarEntry } from '../../../base/tar.js';
import { defaultProfile } from '../../../node/runtime/containerd/seccomp.js';
import { shellWords } from '../../../platform/host/shell-words.js';
import { IMAGES_KEY, storedName, type Prepared } from './dockerfile.js';
import { LITERALS } from './steps.js';

const INPUT = '/run/input';
const COMMAND = [
  'buildah',
  'build',
  // The OCI format has no place for HEALTHCHECK, SHELL and ONBUILD.
  '--format=docker',
  '--layers',
  '--identity-label=false',
  '--force-rm',
  '--pull=missing',
  '--isolation=oci',
  '--security-opt=seccomp=/etc/containers/seccomp.json',
  `--file=${INPUT}/Dockerfile`,
  `--ignorefile=${INPUT}/ignore`,
  `--build-arg-file=${INPUT}/arguments`,
  '--iidfile=image-id',
];
const NAME = /^\w[\w.:/@-]{0,254}$/;
/** No program that reads its settings from the environment has one with such a name. */
const CREDENTIAL = /^\w+_(?:KEY|TOKEN|SECRET|PASSWORD|CERT|CERTIFICATE)$/;

const filesOf = (files: Readonly<Record<string, string | Buffer>>): TarEntry[] =>
  Object.entries(files).map(([name, content]) => ({ name, content: Buffer.from(content) }));

/** The files of `/etc`. Nothing of the machine's own settings for Buildah applies, such as its mounts of secrets. */
export const systemFiles = (resolvConf: string): TarEntry[] =>
  filesOf({
    passwd: 'root:x:0:0::/run:/bin/sh\n',
    group: 'root:x:0:\n',
    hosts: '127.0.0.1 localhost\n::1 localhost\n',
    'resolv.conf': resolvConf,
    'containers/policy.json': JSON.stringify({ default: [{ type: 'insecureAcceptAnything' }] }),
    'containers/registries.conf': 'unqualified-search-registries = ["docker.io"]\n',
    'containers/mounts.conf': '',
    'containers/containers.conf': '[engine]\nhelper_binaries_dir = ["/run/helpers"]\n',
    'containers/storage.conf':
      '[storage]\ndriver = "overlay"\ngraphroot = "/build/storage"\nrunroot = "/run/storage"\n',
    // Unlike Buildah's own profile, that of pods forbids new namespaces and mounts.
    'containers/seccomp.json': JSON.stringify(defaultProfile(['CAP_SYS_CHROOT'])),
  });

function checked(name: string, what: string): string {
  if (NAME.test(name)) return name;
  throw new Error(`${JSON.stringify(name.slice(0, 100))} cannot be the name of ${what}`);
}

/**
 * The files of `/run/input`, of which `build` is run. Every user of a machine can read a command line, so build
 * arguments are in a file, or else in the environment, wherever that is possible.
 */
export function inputFiles(
  { text, mounted }: Prepared,
  options: BuildOptions,
  { runtime, imageIds }: { readonly runtime: string; readonly imageIds: readonly string[] },
): TarEntry[] {
  const { args, labels, target, platform, noCache, isOffline, secrets = [], contexts = [], hosts = [] } = options;
  const fitsFile = ({ name, value }: (typeof args)[number]) =>
    /^\w+$/.test(name) && !/[\r\n]/.test(value) && value.length < 16_384;
  const others = args.filter((one) => !fitsFile(one));
  const exported = others.filter(({ name }) => CREDENTIAL.test(name));
  const locationOf = (value: string, index: number) =>
    value ? IMAGE_CONTEXT + storedName(value.slice(IMAGE_CONTEXT.length)) : `/build/work/contexts/${index}`;
  const words = [
    ...COMMAND,
    `--runtime=${runtime}`,
    // The sandbox's network is the pod's.
    `--network=${isOffline ? 'none' : 'host'}`,
    ...(platform ? [`--platform=${checked(platform, 'a platform')}`] : []),
    ...(noCache ? ['--no-cache'] : []),
    ...others.map((one) => `--build-arg=${exported.includes(one) ? one.name : `${one.name}=${one.value}`}`),
    ...secrets.map(({ name }, index) => `--secret=id=${checked(name, 'a secret')},src=${INPUT}/secret-${index}`),
    ...contexts.map(({ name, value }, at) => `--build-context=${checked(name, 'a context')}=${locationOf(value, at)}`),
    ...hosts.map((host) => `--add-host=${host}`),
  ];
  const last = [
    ...(target ? [`--target=${target.toLowerCase()}`] : []),
    ...labels.map(({ name, value }) => `--label=${name}=${value}`),
  ];
  const build = (...more: readonly string[]) => shellWords(['build', ...more]);
  const script = [
    'set -e',
    ...exported.map(({ name, value }) => shellWords(['export', `${name}=${value}`])),
    `build() { ${shellWords(words)} "$@" context; }`,
    ...mounted.flatMap(({ name, key }) => [
      build(`--target=${name}`),
      `echo "${key}=$(cat image-id)" >>${INPUT}/arguments`,
    ]),
    build(...last),
  ];
  const own = [...LITERALS, [createHash('sha256').update(imageIds.join()).digest('hex'), IMAGES_KEY] as const];
  const lines = [
    ...args.filter(fitsFile).map(({ name, value }) => `${name}=${value}\n`),
    ...own.flatMap(([value, name]) => (text.includes(name) ? `${name}=${value}\n` : [])),
  ];
  return filesOf({
    build: `${script.join('\n')}\n`,
    Dockerfile: text,
    ignore: '.dockerignore\n',
    arguments: lines.join(''),
    ...Object.fromEntries(secrets.map(({ value }, index) => [`secret-${index}`, Buffer.from(value, 'base64')])),
  });
}
