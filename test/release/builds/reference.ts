/**
 * Every instruction and flag of the Dockerfile reference, built once or refused by name. The last step of a case checks
 * the files, with the result that the reference describes.
 */
import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { gzipSync } from 'node:zlib';
import { tarOf } from '../../../src/base/tar.js';
import { BASE, type BuildCase, type BuildLab } from '../../e2e/harness/builds.js';

export const ARCH = process.arch === 'x64' ? 'amd64' : process.arch;
export const FROM = `FROM ${BASE}\n`;
/** A step that fails unless each command prints its text. */
export const prints = (expected: Readonly<Record<string, string>>): string =>
  Object.entries(expected)
    .map(([command, text]) => `r=$(${command}); [ "$r" = '${text}' ] || { echo "got: $r"; exit 1; }`)
    .reduce((step, one, index) => `${step}${index > 0 ? '; ' : ''}${one}`, 'RUN ') + '\n';

const TREE = { a: 'A', b: 'B', 'd/x/one.txt': '1', 'd/y/two.txt': '2', 'd/y/skip.md': '3', link: { link: 'a' } };

export const CASES: Readonly<Record<string, readonly [string, BuildCase?]>> = {
  'parser directives': [
    '# syntax=docker/dockerfile:1.7\n# check=skip=all\n# escape=`\n' +
      `${FROM}RUN echo a\\\\b \`\n  # a comment\n\n  c >/out\n${prints({ 'cat /out': 'a\\b c' })}`,
  ],
  'a byte order mark and CRLF': [
    `\uFEFF${FROM}RUN echo a \\\n b >/out\nRUN <<END\ntouch /ran\nEND\n${prints({ 'cat /out': 'a b', 'ls /ran': '/ran' })}`.replaceAll(
      '\n',
      '\r\n',
    ),
  ],
  'variables and their modifiers': [
    `${FROM}ARG s=foobarbaz empty=\n` +
      'ENV v="${no:-d} ${s:+p} ${empty:-e} ${s#f*b} ${s##f*b} ${s%b*} ${s%%b*} ${s/ba/fo} ${s//ba/fo} \\$s"\n' +
      prints({ 'echo "$v"': 'd p e arbaz az foobar foo fooforbaz fooforfoz $s' }),
  ],
  'ARG and its scopes': [
    `ARG NAME=busybox TAG=1.36.0\nARG ONLY_GLOBAL=g GIVEN=default\nFROM \${NAME}:\${TAG%.0} AS first\nARG GIVEN\nARG INHERITED=i\n` +
      `FROM first\nARG OWN=o\nENV OWN=env\n${prints({ 'echo "$ONLY_GLOBAL,$GIVEN,$INHERITED,$OWN,$http_proxy"': ',a=b c,i,env,p' })}`,
    { build: { args: { GIVEN: 'a=b c', http_proxy: 'p' } } },
  ],
  'the platform arguments': [
    `ARG PICK=for-$TARGETARCH\nFROM --platform=$BUILDPLATFORM ${BASE} AS for-${ARCH}\nFROM $PICK\n` +
      'ARG TARGETPLATFORM TARGETOS TARGETARCH TARGETVARIANT BUILDPLATFORM BUILDOS BUILDARCH\n' +
      prints({
        'echo $TARGETPLATFORM $TARGETOS $TARGETARCH $TARGETVARIANT $BUILDPLATFORM $BUILDOS $BUILDARCH': `linux/${ARCH} linux ${ARCH} linux/${ARCH} linux ${ARCH}`,
      }),
  ],
  'stages by name, number and image, and a target': [
    `FROM ${BASE} AS Builder\nRUN echo one >/one\nFROM absent.invalid/unused AS unused\nRUN false\nFROM scratch AS files\nCOPY a /\n` +
      `FROM BUILDER as wanted\nCOPY --from=0 /one /zero\nCOPY --from=Files /a /a\nCOPY --from=${BASE} /etc/group /group\n` +
      `${prints({ 'echo $(cat /one /zero /a) $(head -c 4 /group)': 'one one A root' })}${FROM}RUN false\n`,
    { build: { target: 'wanted' } },
  ],
  'COPY with several sources, patterns, --chown, --chmod and --link': [
    `${FROM}WORKDIR /w\nCOPY a b .\nCOPY ["a", "with space"]\nCOPY d/*/t?o.txt absent* glob/\nCOPY d tree\nCOPY --chown=nobody:nogroup --chmod=640 a own\n` +
      `COPY --link --chown=7:8 b linked\nCOPY . all\n` +
      prints({
        'cat a b "with space" glob/two.txt tree/x/one.txt': 'ABA21',
        'echo $(stat -c %u:%g:%a own linked a)': '65534:65534:640 7:8:644 0:0:644',
        'readlink all/link': 'a',
        'echo $(ls -A all)': 'Dockerfile a b d link',
      }),
  ],
  'COPY --chmod with a variable': [
    `${FROM}ARG MODE=440\nCOPY --chmod=$MODE a /a\n${prints({ 'stat -c %a /a': '440' })}`,
  ],
  'COPY --parents': [
    `${FROM}COPY --parents d/*/*.txt /p/\nCOPY --parents d/./y/two.txt /q/\n${prints({ 'cat /p/d/x/one.txt /q/y/two.txt': '12' })}`,
  ],
  'COPY --exclude': [
    `FROM scratch AS s\nCOPY d /in\n${FROM}COPY --exclude=*/*.md d /1\nCOPY --exclude=d/y/*.md . /2\nCOPY --from=s --exclude=**/*.md /in/ /3\n` +
      prints({ 'echo $(ls /1/y) $(ls /2/d/y) $(ls /3/y)': 'two.txt two.txt two.txt' }),
  ],
  'here-documents in RUN': [
    `${FROM}RUN <<END\necho one >/out\n# kept\n\necho two \\\n three >>/out\nEND\n` +
      `RUN <<A cat >>/out && <<-'B' cat >>/out\n$((1 + 3))\nA\n\t$five\n\tB\n` +
      `RUN <<EOT\n#!/bin/awk -f\nBEGIN { print "six" >>"/out" }\nEOT\nRUN <<EOT sh\necho seven >>/out\nEOT\n` +
      prints({ 'echo $(cat /out)': 'one two three 4 $five six seven', 'wc -l </out': '6' }),
  ],
  'here-documents in COPY': [
    `${FROM}ARG V=value\nCOPY <<END /expanded\n$V \${V} "q" '$V' it's \\$V \\\\ $unset.\nEND\nCOPY --chmod=755 <<-"END" /script\n\t#!/bin/sh\n\techo $0\n\tEND\n` +
      `COPY <<one <<two /both/\n1\none\n2\ntwo\n` +
      prints({
        "tr \\' = </expanded": 'value value "q" =value= it=s $V \\ .',
        '/script': '/script',
        'echo $(cat /both/one /both/two | wc -c) $(stat -c %a /expanded)': '4 644',
      }),
  ],
  'RUN --mount of each type': [
    `FROM ${BASE} AS other\nRUN echo O >/o\n${FROM}` +
      'RUN --mount=type=bind,target=/all --mount=source=b,target=/b --mount=from=other,source=/o,target=/o cat /all/a /b /o >/out\n' +
      'RUN --mount=type=bind,source=d,target=/d,rw touch /d/new\n' +
      'RUN --mount=type=cache,dst=/ro,readonly --mount=dst=/e,rw=true,from=other,src=/etc touch /e/f && ! touch /ro/f\n' +
      'RUN --mount=type=tmpfs,target=/t,size=1m touch /t/gone\n' +
      'RUN --mount=type=cache,id=c,target=/c,sharing=locked,uid=5,gid=6,mode=0700 echo C >/c/file\n' +
      'RUN --mount=type=cache,id=c,target=/c2,sharing=locked,uid=5,gid=6,mode=0700 cat /c2/file >>/out; stat -c %u:%g:%a /c2 >>/out\n' +
      'RUN --mount=type=cache,target=/p,sharing=private --mount=type=ssh --mount=type=secret,id=absent true\n' +
      'RUN --mount=type=secret,id=s,target=/s,required --mount=type=secret,id=s,env=S echo $(cat /s) $S >>/out\n' +
      'RUN --mount=type=secret,id=s,env=S --mount=type=secret,id=absent,env=A <<END\necho $S ${A-unset} >>/out\nEND\n' +
      prints({
        'echo $(cat /out)': 'ABO C 5:6:700 hush hush hush unset',
        'ls /d/new /t/gone /c/file /s /run/secrets/s 2>&-': '',
      }),
    {
      build: { secrets: [{ source: 'file', target: 's' }] },
      top: { secrets: { file: { file: 'secret' } } },
      files: { '../secret': 'hush' },
    },
  ],
  'RUN in both forms, and with --network': [
    `${FROM}RUN ["touch", "/$literal"]\nRUN --network=none test -z "$(ip -o link | grep eth0)"\nRUN --network=default ip link show eth0\n` +
      `RUN --network=host ip link show eth0\nRUN --security=sandbox true\n${prints({ "ls '/$literal'": '/$literal' })}`,
  ],
  'USER, WORKDIR and SHELL': [
    `${FROM}ENV D=/a\nWORKDIR $D\nWORKDIR b\nRUN touch /big && chown 100066000 /big\nUSER nobody:nogroup\nWORKDIR own\nRUN touch f\nSHELL ["/bin/env", "BY=shell", "sh", "-c"]\n` +
      prints({ 'echo $(pwd) $(id -u):$(id -g) $BY': '/a/b/own 65534:65534 shell' }),
  ],
  'files written after VOLUME, and deleted files': [
    `${FROM}VOLUME /data\nRUN mkdir -p /data /old/sub && echo kept >/data/f && touch /old/sub/f\nRUN rm -r /old /www && mkdir /old\n` +
      prints({ 'cat /data/f; ls /old /www 2>&- | grep -v :': 'kept' }),
  ],
  'a here-document under SHELL, and the mode of a copied file': [
    `FROM ${BASE} AS s\nSHELL ["/bin/env", "BY=shell", "sh", "-c"]\nRUN <<-END\n\techo $BY >/by\n\tchmod 4711 /by\nEND\n` +
      `${FROM}COPY --from=s /by /\n${prints({ 'echo $(cat /by) $(stat -c %a /by)': 'shell 4711' })}`,
  ],
  ONBUILD: [
    `FROM ${BASE} AS parent\nONBUILD COPY --chmod=600 a /a\nONBUILD RUN echo ran >>/a\nFROM parent\n${prints({ 'cat /a': 'Aran' })}`,
  ],
  '.dockerignore': [
    `${FROM}COPY . /all\n${prints({ 'cd /all; echo $(find . -type f | sort)': './.containerignore ./a ./d/y/two.txt' })}`,
    { files: { '.dockerignore': 'Dockerfile\nb\nd\n!d/y/*.txt\n', '.containerignore': 'a\n' } },
  ],
};

const REFUSED: Readonly<Record<string, readonly [string, RegExp, BuildCase?]>> = {
  'RUN --security=insecure': [`${FROM}RUN --security=insecure true`, /line 2: RUN --security is not supported/],
  'RUN --device': [`${FROM}RUN --device=vendor.com/device=foo true`, /line 2: RUN --device is not supported/],
  'COPY --chmod with symbols': [`${FROM}COPY --chmod=+x Dockerfile /`, /line 2: COPY --chmod with symbols is not/],
  'COPY --exclude with several sources': [`${FROM}COPY --exclude=a b c /`, /--exclude is supported only with one/],
  'a modifier without a colon': [`${FROM}ENV a=\${b-c}`, /Missing ':'.*\$\{b-c\}/],
  'a secret as a variable without a shell': [
    `${FROM}RUN --mount=type=secret,id=s,env=S ["true"]`,
    /env= is supported only/,
  ],
  'a pattern that matches nothing': [`${FROM}COPY absent* /`, /absent\*.*no such file/],
  'an SSH agent': [`${FROM}RUN --mount=type=ssh true`, /ssh is not supported/, { build: { ssh: ['default'] } }],
  'a stage that comes later': [
    `${FROM}COPY --from=late /a /\nFROM scratch AS late\nCOPY --from=0 /a /`,
    /late has to come/,
  ],
};

export function dockerfileReference({ cluster, builds, fails, image }: BuildLab): void {
  for (const [name, [dockerfile, one]] of Object.entries(CASES))
    it(`builds ${name}`, () => builds(dockerfile, { ...one, files: { ...TREE, ...one?.files } }));
  for (const [name, [dockerfile, message, one]] of Object.entries(REFUSED))
    it(`refuses ${name} by name`, () => fails(dockerfile, message, one));

  it('records the instructions that configure a container', async () => {
    await builds(
      `${FROM}MAINTAINER Ada\nLABEL a=1 "b.c"="two words"\nEXPOSE 80 53-54/udp\nENV A=1 B="x y"\nENV C z z\nVOLUME ["/v"]\nUSER 7\nWORKDIR /w\n` +
        'STOPSIGNAL SIGQUIT\nONBUILD RUN true\nSHELL ["/bin/ash", "-c"]\nENTRYPOINT ["echo"]\nCMD hello\n' +
        'HEALTHCHECK --interval=1s --timeout=2s --start-period=3s --start-interval=4s --retries=5 CMD ["true"]\n',
      { build: { labels: { given: 'yes' } } },
    );
    const { author, architecture, config } = await image();
    const { Labels, ExposedPorts, Env, Volumes, User, WorkingDir, StopSignal, OnBuild, Entrypoint, Cmd } = config;
    assert.deepEqual(
      [author, architecture, Labels, ExposedPorts, Env.slice(-3), Volumes, User, WorkingDir, StopSignal],
      [
        'Ada',
        ARCH,
        { a: '1', 'b.c': 'two words', given: 'yes' },
        { '80/tcp': {}, '53/udp': {}, '54/udp': {} },
        ['A=1', 'B=x y', 'C=z z'],
        { '/v': {} },
        '7',
        '/w',
        'SIGQUIT',
      ],
    );
    assert.deepEqual([OnBuild, Entrypoint, Cmd], [['RUN true'], ['echo'], ['/bin/ash', '-c', 'hello']]);
    const times = { Interval: 1e9, Timeout: 2e9, StartPeriod: 3e9, StartInterval: 4e9 };
    assert.deepEqual(config.Healthcheck, { Test: ['CMD', 'true'], ...times, Retries: 5 });
  });

  describe('ADD', () => {
    let archive: Buffer;
    const server = createServer((_request, response) => response.end(archive));
    const url = (path: string) =>
      `http://${cluster.lab.address(1).replace(/\d+$/, '254')}:${(server.address() as AddressInfo).port}/${path}`;
    before(async () => {
      archive = gzipSync(await buffer(tarOf([{ name: 'inside', content: Buffer.from('I') }])));
      await once(server.listen(0, cluster.lab.address(1).replace(/\d+$/, '254')), 'listening');
    });
    after(() => server.close());

    it('unpacks a local archive, and downloads a file with --checksum', async () => {
      const sum = createHash('sha256').update(archive).digest('hex');
      await builds(
        `${FROM}ADD a.tgz /local/\nADD --link --chown=1 --chmod=444 --checksum=sha256:${sum} ${url('a.tgz')} /remote/\n` +
          prints({ 'cat /local/inside': 'I', 'stat -c %u:%a /remote/a.tgz': '1:444' }),
        { files: { 'a.tgz': archive } },
      );
      await fails(`${FROM}ADD --checksum=sha256:${'0'.repeat(64)} ${url('a.tgz')} /`, /digest|checksum/);
    });

    it('refuses a Git repository, --keep-git-dir and --unpack by name', async () => {
      await fails(`${FROM}ADD ${url('r.git')}#main /r`, /line 2: ADD of a Git repository is not supported/);
      await fails(`${FROM}ADD --keep-git-dir=true ${url('r.git')} /r`, /line 2: ADD --keep-git-dir is not supported/);
      await fails(`${FROM}ADD --unpack=true ${url('a.tgz')} /r`, /line 2: ADD --unpack is not supported/);
    });
  });
}
