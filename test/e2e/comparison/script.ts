/** A script of commands, typed to Docker Compose and to skein. Their exit codes must agree, and the marked outputs too. */
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { Engine } from './engines.js';
import type { Facts } from './scenario.js';

export const SCRIPT = { name: 'script' };

const FILES = {
  'compose.yaml': `name: script
include: [{path: part/compose.yaml, env_file: part/values.env}]
services:
  app:
    build: .
    command: [sh, -c, 'trap "echo reloaded >/tmp/signal" HUP; while :; do sleep 0.1; done']
    stop_grace_period: 10m
  test:
    image: busybox:skein
    command: [sh, -c, 'exit 4']
    depends_on: [app]
    profiles: [ci]
  hooked:
    image: busybox:skein
    init: true
    command: sleep 9999
    post_start: [{command: 'false'}]
    profiles: [broken]
`,
  Dockerfile: 'FROM busybox:skein\nARG VERSION=none\nENV VERSION=$VERSION\n',
  'part/compose.yaml':
    'services: {reader: {image: "busybox:skein", secrets: [door], profiles: [tools]}}\nsecrets: {door: {environment: CODE}}',
  'part/values.env': 'CODE=opened\n',
  'more.env': 'MORE=from a file\n',
  'sent/inner/file': 'sent\n',
};

/** `@` is the project's directory. The output of a line that begins with `>` is compared. */
const LINES: readonly (string | readonly string[])[] = [
  '> config --services',
  '> config --profiles',
  'build -q --build-arg VERSION=7 app',
  'up -d --menu=false',
  '> ps --filter status=running --format {{.Project}}/{{.Service}}:{{.State}}',
  'kill -s HUP app',
  'cp @/sent app:/tmp',
  'cp app:/tmp/sent/. @/back',
  'cp @/back/inner/file app:/tmp/renamed',
  'cp app:/missing @/back',
  ['exec', '-d', 'app', 'sh', '-c', 'echo detached >/tmp/detached'],
  [
    '>',
    'exec',
    '--interactive=false',
    'app',
    'sh',
    '-c',
    'cd /tmp; until [ -s signal -a -s detached ]; do sleep 0.1; done; echo $VERSION; cat signal renamed detached',
  ],
  [
    '>',
    ...'run --rm --env-from-file @/more.env -v @/sent:/in:ro reader sh -c'.split(' '),
    'echo $MORE; cat /in/inner/file /run/secrets/door',
  ],
  'kill app',
  'rm -f app',
  '> ps -a --services',
  'up -d hooked',
  'up --exit-code-from test -t 0 test',
  'down --timeout 0 --rmi local',
];

export async function runScript(engine: Engine): Promise<Facts> {
  const directory = await mkdtemp(join(tmpdir(), 'skein-script-'));
  const facts: Record<string, string> = {};
  try {
    for (const [path, text] of Object.entries(FILES)) {
      await mkdir(dirname(join(directory, path)), { recursive: true });
      await writeFile(join(directory, path), text);
    }
    for (const line of LINES) {
      const all = typeof line === 'string' ? line.split(' ') : line;
      const words = all.filter((word) => word !== '>').map((word) => word.replace(/^@/, directory));
      const { code, stdout } = await engine.type({ name: SCRIPT.name, directory, env: {} }, words);
      facts[all.join(' ')] = all[0] === '>' ? `${code} ${stdout.trim()}` : String(code);
    }
    facts['back/inner/file'] = await readFile(join(directory, 'back/inner/file'), 'utf8');
    return facts;
  } finally {
    await rm(directory, { recursive: true });
  }
}
