/** The runner's decryption against the real `sops` (`SOPS`), in each format and with each way to encrypt only a part. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { parseAllDocuments } from 'yaml';
import { decryptTree } from '../../src/git/repository/secrets.js';
import { contentOf, type File } from '../../src/git/repository/tree.js';

const TEXTS = [
  '',
  ' a ',
  'yes',
  'null',
  '1e3',
  '0x10',
  '1_0',
  '1:30',
  '2020-01-02',
  'a: b #c',
  'a\nb\n',
  '\t"\\ü😀\u2028',
  '~',
  'ENC[',
  'x '.repeat(99),
];
const TREE = {
  texts: TEXTS,
  numbers: [0, -1, 1.5, 1e21, -1.25e-7, 123_456_789_012, 1_234_567.5],
  others: { none: null, empty: {}, list: [[], [true, false]], 12: 'a', 'a:b': 'c', data: 'd' },
};
const VALUES = { secret: TREE, open: TREE };
const YAML = `# head\nanchor: &a {k: v}\nalias: *a\nmerged: {<<: *a}\nopen_times: [2020-01-02, 2020-01-02T03:04:05.5+02:00]\nlist:\n  # one\n  - 1 # two\n`;
const INI = (name: string) =>
  `[${name}]\n; note\na = b c\nh = \`x#y\`\nm = """a\nb"""\np = " p "\ne =\n\`k=1\` = 2\nq = "a" "b"\n`;

const FILES: Readonly<Record<string, string | Buffer>> = {
  'a.yaml': `${YAML}---\n${JSON.stringify(VALUES)}\n`,
  'a.json': JSON.stringify(VALUES),
  'data.json': '{"data": "text"}',
  'a.ini': `top = 1\n${INI('secret')}${INI('open')}`,
  'a.env': '# note\nsecret=a=b "c"\nopen=\nTWICE=1\nTWICE=2\nLINES=a\\nb\n',
  '.env.preview': 'A=1\n',
  'key.der': Buffer.from(Array.from({ length: 100_000 }, (_, index) => index % 256)),
  'empty.txt': '',
};
const RULES = [
  {},
  { unencrypted_regex: '^open' },
  { encrypted_regex: '^(secret|data)$' },
  { unencrypted_regex: '^open', mac_only_encrypted: true },
];

/** Comments are left out, and YAML and JSON may be written in another style. */
function meaningOf(name: string, content: Buffer): unknown {
  const text = content.toString();
  if (name.endsWith('.json')) return JSON.parse(text);
  if (name.endsWith('.yaml'))
    return (['1.1', '1.2'] as const).map((version) =>
      parseAllDocuments(text, { version, merge: true }).map((one) => one.toJS()),
    );
  return /\.(ini|env)$/.test(name) ? text.replaceAll(/^[#;].*\n/gm, '') : content;
}

describe('what sops encrypts', function () {
  this.timeout(60_000);
  const folder = mkdtempSync(join(tmpdir(), 'skein-sops-'));
  after(() => rmSync(folder, { recursive: true }));

  for (const [name, plain] of Object.entries(FILES)) {
    it(`${name} is decrypted as sops decrypts it`, async () => {
      const identity = await generateX25519Identity();
      const recipients = await Promise.all([await generateX25519Identity(), identity].map(identityToRecipient));
      const path = join(folder, name);
      const sops = (...args: string[]) =>
        execFileSync(process.env['SOPS'] ?? 'sops', ['--config', join(folder, 'rules'), ...args, path], {
          env: { ...process.env, SOPS_AGE_KEY: identity },
          stdio: 'pipe',
        });
      for (const rule of RULES) {
        writeFileSync(join(folder, 'rules'), JSON.stringify({ creation_rules: [{ ...rule, age: recipients.join() }] }));
        writeFileSync(path, plain);
        const content = sops('encrypt');
        writeFileSync(path, content);
        const root = {
          kind: 'directory',
          entries: new Map([[name, { kind: 'file', mode: 0o644, content } as const]]),
        } as const;
        const found = contentOf((await decryptTree(root, identity)).entries.get(name) as File, name);
        assert.deepEqual(meaningOf(name, found), meaningOf(name, sops('decrypt')), JSON.stringify(rule));
      }
    });
  }
});
