import assert from 'node:assert/strict';
import { beyondClassic, platformArgumentsIn } from '../../../src/api/dockerfile/classic.js';
import { parseDockerfile, textOf } from '../../../src/api/dockerfile/parse.js';
import { stagesOf } from '../../../src/api/dockerfile/stages.js';
import { DockerfileError, expanded, platformArguments } from '../../../src/api/dockerfile/variables.js';

const PLATFORMS = platformArguments('linux/amd64', 'linux/arm/v7');

describe('a Dockerfile', () => {
  const read = (text: string) => parseDockerfile(text).instructions.map(textOf);

  it('is split into instructions, across continued lines and comments', () => {
    assert.deepEqual(read('\uFEFF# a\r\nfrom a\r\n\r\n run  --x="a b"  one \\ \n # c\n\n  two\nonbuild copy --y a b'), [
      'FROM a',
      'RUN --x="a b" one   two',
      'ONBUILD COPY --y a b',
    ]);
    assert.deepEqual(read('# check=x\n#escape = `\nRUN a\\\nRUN b`\nc'), ['RUN a\\', 'RUN bc']);
    assert.deepEqual(read('# a comment ends the directives\n# escape=`\nRUN a\\\nb'), ['RUN ab']);
  });

  it('keeps the lines of here-documents from being read as instructions', () => {
    assert.deepEqual(read('RUN <<A cat <<-"B"\nFROM x\n# y\nA\n\tz\n\tB\nUSER u'), [
      'RUN <<A cat <<-"B"\nFROM x\n# y\nA\nz\nB',
      'USER u',
    ]);
  });

  it('names the first thing that the classic builder would get wrong', () => {
    const cases = {
      'RUN cat >/a <<END\nb\nEND': 'line 2: a here-document',
      "RUN cat << 'END'\nb\nEND": 'line 2: a here-document',
      'ONBUILD COPY <<END /a\nb\nEND': 'line 2: a here-document',
      'RUN --mount=type=cache,target=/a b': 'line 2: RUN --mount',
      'COPY --link --parents a b': 'line 2: COPY --parents',
      'ADD --checksum=sha256:0 https://a.test/b /': 'line 2: ADD --checksum',
      'ADD https://a.test/b.git#main /': 'line 2: ADD of a Git repository',
      'COPY --link --from=a --chown=b c d.git': undefined,
      'RUN echo $((1 << 2)) "<<END" <<<END\nEND': undefined,
      'RUN ["cat", "<<END"]\nEND': undefined,
    };
    for (const [text, expected] of Object.entries(cases))
      assert.equal(beyondClassic(parseDockerfile(`FROM a\n${text}`)), expected, text);
    const file = parseDockerfile('FROM --platform=$BUILDPLATFORM a\nARG TARGETARCH MY_TARGETOS');
    assert.deepEqual(platformArgumentsIn(file), ['BUILDPLATFORM', 'TARGETARCH']);
  });

  it('has the variables of the reference', () => {
    const variables = new Map(Object.entries({ s: 'foobarbaz', e: '' }));
    const cases = {
      '$s-${s}\\$s\'$s\'"$s"$': 'foobarbaz-foobarbaz$s$sfoobarbaz$',
      '${n:-a${s:+b}},${e-c},${e:-d},${e+f},${n+g}': 'ab,,d,f,',
      '${s#f*b},${s##f*b},${s%b*},${s%%b*},${s#x}': 'arbaz,az,foobar,foo,foobarbaz',
      '${s/ba/fo},${s//ba/\\$1},${s/?a/.}': 'fooforbaz,foo$1r$1z,foo.rbaz',
    };
    for (const [word, expected] of Object.entries(cases)) assert.equal(expanded(word, variables, '\\'), expected);
    for (const word of ['${n:?}', '${s', '${s!}', '${n:-'.repeat(50)])
      assert.throws(() => expanded(word, variables, '\\'), DockerfileError, word);
  });

  it('needs only the images of the stages that lead to its target', () => {
    const file = parseDockerfile(
      [
        'ARG V=1 W',
        'FROM --platform=$BUILDPLATFORM node:$V$W$UNDECLARED AS Node',
        'FROM unused',
        'FROM node AS for-arm',
        'RUN --mount=type=bind,from=tool,target=/t true',
        'FROM for-${TARGETARCH} AS wanted',
        'COPY --from=0 a b',
        'FROM other',
      ].join('\n'),
    );
    const { outside } = stagesOf(file, 'WANTED', new Map(Object.entries({ W: '2', UNDECLARED: '3' })), PLATFORMS);
    assert.deepEqual(outside.map(({ name, platform }) => `${name} ${platform}`).sort(), [
      'node:12 linux/amd64',
      'tool ',
    ]);
    assert.throws(() => stagesOf(file, 'absent', new Map(), PLATFORMS), /no stage absent/);
  });

  it('is refused before it can hold up an agent', () => {
    const cases = {
      patterns: `${'ARG B=${A#*a}\n'.repeat(51)}FROM a`,
      instructions: `FROM a\n${'RUN a\n'.repeat(2000)}`,
      flags: `FROM a\nRUN ${'--mount=from=b '.repeat(2001)} c`,
      pattern: `ARG A=a\nFROM \${A#${'*a'.repeat(40)}}`,
    };
    for (const [what, text] of Object.entries(cases))
      assert.throws(() => stagesOf(parseDockerfile(text), '', new Map(), PLATFORMS), {
        message: new RegExp(`${what}$`),
      });
  });

  it('cannot fill the memory with variables that double', () => {
    const file = parseDockerfile(`ARG A=a\n${'ARG A=$A$A\n'.repeat(60)}FROM $A`);
    assert.throws(() => stagesOf(file, '', new Map(), PLATFORMS), /longer than/);
  });
});
