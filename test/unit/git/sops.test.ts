import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { parseAllDocuments } from 'yaml';
import { read } from './commit.js';

/** Each `NAME.plain` is what sops 3.13 prints for `NAME`. */
const fixture = (name: string) => readFileSync(new URL(`../../fixtures/git/sops/${name}`, import.meta.url));
const NAMES = ['config.yaml', 'config.json', 'config.ini', 'key.bin', 'env.production'];

const mounted = (name: string, content: Buffer | string, flags = {}) =>
  read(
    {
      'compose.yaml': `services: {web: {image: web, secrets: [key]}}\nsecrets: {key: {file: ${name}}}`,
      [name]: { kind: 'file', mode: 0o644, content: Buffer.from(content) },
    },
    flags,
  );
const decrypted = async (name: string, content: Buffer | string = fixture(name), flags = {}) =>
  (await mounted(name, content, flags)).files.read(`/git/shop/${name}`, Infinity);

describe('a file of SOPS in Git', () => {
  const expected = (name: string) => fixture(`${name}.plain`).toString();

  it('is decrypted as YAML, with the types of its values', async () => {
    for (const version of ['1.1', '1.2'] as const) {
      const valuesOf = (text: string) => parseAllDocuments(text, { version }).map((one) => one.toJS());
      assert.deepEqual(valuesOf(String(await decrypted('config.yaml'))), valuesOf(expected('config.yaml')));
    }
  });

  it('may have numbers without digits, encrypted or not', async () => {
    const { n_unencrypted: plain, m: secret } = parseAllDocuments(String(await decrypted('numbers.yaml')))[0]!.toJS();
    for (const values of [plain.slice(0, 3), secret]) assert.deepEqual(values, [Infinity, -Infinity, NaN]);
  });

  it('is decrypted as JSON, INI and binary', async () => {
    assert.equal(String(await decrypted('config.json')).trim(), expected('config.json').replace('\\u003c', '<').trim());
    assert.equal(String(await decrypted('config.ini')), expected('config.ini').replaceAll(/^;.*\n/gm, ''));
    assert.deepEqual(await decrypted('key.bin'), fixture('key.bin.plain'));
  });

  it('is read as PowerShell saves it', async () => {
    const saved = Buffer.from(`\uFEFF${String(fixture('key.bin')).replaceAll('\n', '\r\n')}`, 'utf16le');
    assert.deepEqual(await decrypted('key.bin', saved), fixture('key.bin.plain'));
  });

  it('is an env_file in the binary form too, and no warning quotes it', async () => {
    const { objects, warnings } = await read({
      'compose.yaml': 'services: {web: {image: web, env_file: .env.production}}',
      '.env.production': String(fixture('env.production')),
    });
    assert.match(JSON.stringify(objects), new RegExp(`"A":"${btoa('1')}"`));
    assert.deepEqual(warnings.lines(), [
      'Warning: .env.production:3: a $ in this value begins a variable that is not set; put the value in single quotes to keep it',
    ]);
  });

  it('is refused if it was changed, or is for another key', async () => {
    for (const [name, from, to] of [
      ['config.yaml', 'x: 1', 'x: 2'],
      ['config.yaml', /^ {4}mac: .*\n/gm, ''],
      ['config.json', /\t"f": .*\n/, ''],
      ['config.ini', 'unencrypted = 3', 'unencrypted = 4'],
    ] as const)
      await assert.rejects(decrypted(name, String(fixture(name)).replace(from, to)), /its MAC is wrong/);
    for (const name of NAMES)
      await assert.rejects(decrypted(name, String(fixture(name)).replaceAll('age1', 'age2')), /not encrypted for age1/);
  });

  it('stays encrypted if the user asks for that', async () => {
    assert.deepEqual(await decrypted('config.yaml', undefined, { keepEncrypted: ['*.yaml'] }), fixture('config.yaml'));
  });
});
