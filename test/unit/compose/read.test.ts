import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { ownAnswer, read, type Sample } from './project.js';
import { DIFFERENCES, SAMPLES } from './samples.js';

const ANSWERS = JSON.parse(readFileSync(new URL('answers.json', import.meta.url), 'utf8'));

describe('reading a Compose project', () => {
  for (const [name, sample] of Object.entries(SAMPLES)) {
    it(`agrees with Docker Compose on ${name}`, () => assert.deepEqual(ownAnswer(sample), ANSWERS[name]));
  }

  for (const [name, { sample, key, own }] of Object.entries(DIFFERENCES)) {
    it(`unlike Docker Compose, ${name}`, () => assert.deepEqual(ownAnswer(sample).services.web[key], own));
  }

  const refuses = (files: Sample['files'], message: RegExp) =>
    assert.throws(() => read({ files }), { code: 'ERR_COMPOSE', message });
  const web = (lines: string) => ({ 'compose.yaml': `services:\n  web:\n    image: web\n    ${lines}\n` });
  const numbered = (count: number, line: (i: number) => string) =>
    Array.from({ length: count }, (_, i) => line(i)).join('\n');

  it('names the file and line of a mistake', () => {
    refuses(web('image: again'), /^compose.yaml:4: the key "image" is already defined at line 3$/);
    refuses(web('user: ${NAME:?set it}'), /^compose.yaml:4: the required variable NAME has no value: set it$/);
    refuses(web('user: ${NAME'), /^compose.yaml:4: a variable has no closing brace/);
    refuses(web('ports: ["80:http"]'), /^compose.yaml:4: "http" is not a port/);
    refuses(web('user: *nobody'), /^compose.yaml:4: the anchor "nobody" is not defined$/);
    refuses(web('env_file: absent.env'), /^compose.yaml:4: absent.env does not exist$/);
    refuses(web("volumes: ['C:\\data:/data']"), /^compose.yaml:4: .* is a Windows path/);
    refuses({ 'compose.yaml': '- a' }, /^compose.yaml:1: a Compose file must be a mapping$/);
    refuses({ 'compose.yaml': '# nothing' }, /^compose.yaml: it is empty$/);
    refuses({}, /there is no compose.yaml/);
  });

  it('keeps values out of messages about env files', () => {
    refuses({ ...web(''), '.env': 'A=1\n\nsecret word\n' }, /^.env:3: expected NAME=VALUE$/);
    refuses({ ...web(''), '.env': 'A="1\n2"\nB="secret\n' }, /^.env:3: a quoted value has no closing quote$/);
    refuses(
      { ...web(''), '.env': 'A=1\nB=se${cr et}\n' },
      /^.env:2: a variable in braces is not valid; write \$\$ for a dollar sign$/,
    );
  });

  it('warns about a variable that is not set, and about the part of a command that Docker drops', () => {
    assert.deepEqual(read({ files: web('command: a $B && c') }).warnings, [
      'compose.yaml:4: the variable B is not set; it becomes an empty string',
      'compose.yaml:4: the command ends before "&", as in Docker Compose; run it with sh -c to use a shell',
    ]);
  });

  it('reads UTF-16, and says where a file is not UTF-8', () => {
    const files = { ...web('user: $NAME'), '.env': Buffer.from('\ufeffNAME=rené\r\n', 'utf16le') };
    assert.equal(ownAnswer({ files }).services.web.user, 'rené');
    refuses({ ...files, '.env': Buffer.from('A=1\nNAME=rené', 'latin1') }, /^.env: line 2 has the byte 0xe9/);
  });

  it("takes the names of Object's members as any other", () => {
    const { services } = ownAnswer({ files: web('environment: {__proto__: a, constructor: $toString, valueOf: }') });
    assert.deepEqual(Object.entries(services.web.environment), [
      ['__proto__', 'a'],
      ['constructor', ''],
    ]);
  });

  it('refuses cycles', () => {
    refuses({ 'compose.yaml': 'x-a: &a [*a]' }, /the anchor "a" contains itself/);
    refuses({ 'compose.yaml': 'services: {a: {extends: b}, b: {extends: a}}' }, /extends forms a cycle/);
    const extending = (file: string) => `services: {a: {extends: {file: ${file}, service: a}}}`;
    refuses({ 'compose.yaml': extending('b.yaml'), 'b.yaml': extending('compose.yaml') }, /extends forms a cycle/);
    refuses(
      { 'compose.yaml': 'include: [b.yaml]', 'b.yaml': 'include: [compose.yaml]' },
      /^b.yaml:1: include forms a cycle/,
    );
  });

  it('refuses what expands without bound', () => {
    const aliases = numbered(20, (i) => `x-${i + 1}: &a${i + 1} [*a${i}, *a${i}, *a${i}]`);
    refuses({ 'compose.yaml': `x-0: &a0 a\n${aliases}` }, /expands to more than 500000 values/);
    refuses(
      { 'compose.yaml': `x-0: &a0 a\n${numbered(100, (i) => `x-${i + 1}: &a${i + 1} [*a${i}]`)}` },
      /nested too deeply/,
    );
    refuses(
      { ...web(''), '.env': `A=ab\n${numbered(60, () => 'A=$A$A')}` },
      /expands to more than 16000000 characters/,
    );
    const includes = Array.from({ length: 20 }, (_, i) => [`${i}.yaml`, `include: [${i + 1}.yaml, ${i + 1}.yaml]`]);
    refuses(
      { 'compose.yaml': 'include: [0.yaml]', ...Object.fromEntries(includes), '20.yaml': 'services: {}' },
      /more than 1000 files/,
    );
    refuses(web(`user: ${'${A:-'.repeat(40)}${'}'.repeat(40)}`), /variables are nested deeper than 32 levels/);
    refuses(web(`x-deep: ${'['.repeat(5000)}`), /nested deeper than 32 levels/);
    refuses(web('ports: [1-65535]'), /more than 1000 ports/);
    refuses({ 'compose.yaml': `#${' '.repeat(2 ** 20)}` }, /larger than 1 MiB/);
  });
});

describe('a Compose file on one line', () => {
  it('may have any number of keys side by side', () => {
    const environment = Object.fromEntries(Array.from({ length: 100 }, (_, index) => [`A${index}`, 'a']));
    const files = { 'compose.yaml': JSON.stringify({ services: { web: { image: 'web', environment } } }) };
    assert.deepEqual(ownAnswer({ files }).services.web.environment, environment);
  });
});
