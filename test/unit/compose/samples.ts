/** Projects whose meaning was taken from `docker compose config`: see test/release/compose-oracle.test.ts, which records answers.json. */
import type { Sample } from './project.js';

const WITH_ENV_FILE = 'services: {web: {image: web, env_file: vars.env}}';

interface Difference {
  readonly sample: Sample;
  /** Of the service `web`. */
  readonly key: string;
  readonly own: unknown;
  readonly docker: unknown;
}

/** As listed in docs/reference/compose.md. */
export const DIFFERENCES: Readonly<Record<string, Difference>> = {
  'takes the last of two mounts whose targets differ in a trailing slash': {
    sample: {
      files: {
        'compose.yaml': 'services: {web: {image: web, volumes: ["/x:/c/"]}}',
        'compose.override.yaml': 'services: {web: {volumes: ["/x:/c/", /c]}}',
      },
    },
    key: 'volumes',
    own: ['volume  /c false'],
    docker: ['bind /x /c false'],
  },
  'takes the last of two values of a label': {
    sample: {
      files: {
        'compose.yaml': 'services: {web: {image: web, labels: [a=1]}}',
        'compose.override.yaml': 'services: {web: {labels: [a=2, a=1]}}',
      },
    },
    key: 'labels',
    own: { a: '1' },
    docker: { a: '2' },
  },
  'counts each of two opening braces in a default': {
    sample: {
      env: { SET: 'value' },
      files: { 'compose.yaml': 'services: {web: {image: web, user: "${SET:-{{a}}}"}}' },
    },
    key: 'user',
    own: 'value',
    docker: 'value}',
  },
  'reads a name without a value on a last line that has no line break': {
    sample: { env: { SET: 'value' }, files: { 'compose.yaml': WITH_ENV_FILE, 'vars.env': 'SET' } },
    key: 'environment',
    own: { SET: 'value' },
    docker: { '': 'SET' },
  },
  'reads CRLF in a quoted value as a line feed': {
    sample: { files: { 'compose.yaml': WITH_ENV_FILE, 'vars.env': 'A="a\r\nb"' } },
    key: 'environment',
    own: { A: 'a\nb' },
    docker: { A: 'a\r\nb' },
  },
};

export const SAMPLES: Readonly<Record<string, Sample>> = {
  'command substitutions, and labels without a value': {
    files: {
      'compose.yaml': `services:
  web:
    image: web
    command: echo $$(date "+%H; %M") \`id "-u"\` 1a>out
    labels: {a: x}
`,
      'compose.override.yaml': 'services: {web: {labels: [a]}}',
    },
  },
  interpolation: {
    env: { SET: 'shell', EMPTY: '', BOTH: 'from shell' },
    files: {
      '.env': 'BOTH=from file\nTAG=1.2\nDERIVED=${TAG}-${BOTH}\n',
      'compose.yaml': `name: My_Shop-\${TAG}
services:
  web:
    image: "web:\${TAG}"
    environment:
      PLAIN: $SET.$UNSET.\${SET}x
      DEFAULTS: \${UNSET-a} \${EMPTY-b} \${EMPTY:-c} \${SET:-d}
      OTHERS: \${UNSET+a} \${EMPTY+b} \${EMPTY:+c} \${SET:+d}
      NESTED: \${UNSET:-\${EMPTY:-\${SET}}}!
      BRACES: '\${UNSET:-{"a":{"b":1}}} \${SET}'
      DOLLARS: $$SET $$$SET $(date) $1 5$ $
      REQUIRED: \${SET:?missing}\${EMPTY?missing}
      PROJECT: \${COMPOSE_PROJECT_NAME}
      DERIVED:
      BOTH:
      UNSET:
    labels: ["$SET=key", bare]
`,
    },
  },
  scalars: {
    files: {
      'compose.yaml': `services:
  web:
    image: web
    restart: no
    user: "1000"
    environment: {A: yes, B: true, C: 010, D: 1.10, E: 0x1F, F: 1_000, G: "007", H: 12:30, I: 1e3, J: 123456789012345678, K: "", L: 089, M: True}
    ports: [22:22, 3000]
    expose: [80, "81-82/udp"]
`,
    },
  },
  'env files': {
    env: { SHELL_VAR: 'shell' },
    files: {
      'compose.yaml': `services:
  web:
    image: web
    env_file: [vars.env, {path: absent.env, required: false}, later.env, {path: raw.env, format: raw}]
    environment: {WINS: inline}
`,
      'vars.env': String.raw`# comment
export EXPORTED=1
SPACED = around  
COLON: yaml style
INLINE=value # comment
HASH=a#b
SINGLE='$SHELL_VAR \n it\'s' # comment
DOUBLE="$SHELL_VAR\t\"q\" \$HOME \\ \x"
MULTI="one
two"
EARLIER=$EXPORTED-$WINS
EMPTY=
SHELL_VAR
NOT_SET
dotted.name-x=1
EQUALS=a=b
WINS=file
LATER=first
`,
      'later.env': 'LATER=second after $LATER',
      'raw.env': 'RAW="$kept" # too\n',
    },
  },
  'Windows line ends and a byte-order mark': {
    files: { 'compose.yaml': WITH_ENV_FILE, 'vars.env': '\ufeffA=1\r\nB="2"\r\n\r\nC=3' },
  },
  'named env files': {
    envFiles: ['a.env', 'b.env'],
    files: {
      '.env': 'C=unused',
      'a.env': 'A=1\nB=1',
      'b.env': 'B=2$A',
      'compose.yaml': 'services: {web: {image: "web:$A-$B-${C:-none}"}}',
    },
  },
  'short forms': {
    files: {
      'compose.yaml': String.raw`services:
  web:
    build: {context: ./web, target: final, args: [A=1, B]}
    command: sh -c 'echo "a  b"' c\ d "" "e\"f\t" && never
    entrypoint: /init --flag
    ports: ["80", "8080:80", "127.0.0.1:81:81/udp", "[::1]:82:82", "9000-9002:7000-7002", "9100-9110:90", "127.0.0.1::83", {target: 84, published: "85"}]
    volumes: [data:/data/, ./conf:/conf:ro, ../up:/up, ~/home:/home, /abs:/abs:z, /anonymous, .:/all]
    devices: [/dev/a, /dev/b:/dev/c, /dev/d:/dev/e:r]
    extra_hosts: ["a:10.0.0.1", "b=::1", "c:[::2]"]
    healthcheck: {test: curl localhost || exit 1}
    sysctls: [net.core.somaxconn=1024]
    dns: 10.0.0.53
    tmpfs: /tmp
    secrets: [key, {source: key, target: other}]
    depends_on: [db]
  db: {image: db, networks: {back: {aliases: [data_base]}}}
volumes: {data: }
networks: {back: }
secrets: {key: {file: ./key.txt}}
`,
    },
    env: { B: 'from shell' },
  },
  anchors: {
    files: {
      'compose.yaml': `x-env: &env {A: a, B: b}
x-more: &more {B: later, C: c}
x-base: &base
  image: base
  environment: *env
services:
  one: *base
  two:
    image: two
    <<: *base
    environment: {<<: [*env, *more], A: own}
`,
    },
  },
  'override file': {
    env: { FROM_SHELL: 'shell' },
    files: {
      'compose.yaml': `services:
  web:
    image: web
    build: ./web
    command: [a, b]
    entrypoint: [e]
    user: root
    working_dir: /w
    environment: {A: 1, B: 1, FROM_SHELL: 1, GONE: 1}
    ports: ["80:80", "81:81"]
    expose: ["1"]
    volumes: [./a:/a, ./b:/b]
    cap_add: [NET_ADMIN]
    dns: 10.0.0.1
    healthcheck: {test: [CMD, a], retries: 2}
    depends_on: {db: {condition: service_healthy}}
    networks: {front: {aliases: [a]}}
  db: {image: db}
  gone: {image: gone}
networks: {front: , back: }
`,
      'compose.override.yaml': `services:
  web:
    build: {target: dev}
    command: c
    user: !reset null
    environment: {B: 2, FROM_SHELL: , GONE: !reset null}
    ports: ["80:80", "82:81"]
    expose: !override ["2"]
    volumes: [./other:/a:ro]
    cap_add: [NET_ADMIN, SYS_TIME]
    dns: [10.0.0.2]
    healthcheck: {test: [CMD, b]}
    depends_on: [db]
    networks: [front, back]
  gone: !reset null
`,
    },
  },
  'several files and documents': {
    paths: ['deploy/a.yaml', 'b.yaml'],
    files: {
      'deploy/.env': 'TAG=near',
      'deploy/a.yaml': 'services: {web: {image: "web:$TAG"}}\n---\nservices: {web: {user: second}}\n',
      'b.yaml': 'services: {web: {volumes: [./data:/data]}}',
    },
  },
  'COMPOSE_ variables': {
    files: {
      '.env': 'COMPOSE_FILE=a.yaml:b.yaml\nCOMPOSE_PROJECT_NAME=named\nCOMPOSE_PROFILES=x,y',
      'a.yaml': 'name: other\nservices: {web: {image: web, profiles: [y]}}',
      'b.yaml': 'services: {db: {image: db, profiles: [z]}}',
    },
  },
  profiles: {
    profiles: ['debug'],
    files: {
      'compose.yaml': `services:
  web: {image: web}
  debug: {image: debug, profiles: [debug, test]}
  test: {image: test, profiles: [test], env_file: absent.env}
`,
    },
  },
  extends: {
    files: {
      'compose.yaml': `services:
  web:
    extends: {file: common/base.yaml, service: app}
    environment: [B=web]
    ports: ["81:81"]
    volumes: [./own:/b]
  worker: {extends: web, command: work, ports: !reset []}
`,
      'common/base.yaml': `services:
  root: {build: ./src, environment: {A: root, B: root}, env_file: base.env, volumes: [./a:/a, ./b:/b]}
  app: {extends: {service: root}, command: serve, ports: ["80:80"]}
`,
      'common/base.env': 'C=common',
    },
  },
  include: {
    files: {
      '.env': 'OUTER=outer',
      'compose.yaml': `include:
  - db/compose.yaml
  - {path: [cache/a.yaml, cache/b.yaml], env_file: cache.env, project_directory: elsewhere}
services: {web: {image: "web:\${INNER:-unseen}", depends_on: [db, cache]}}
`,
      'compose.override.yaml': 'services: {db: {user: overridden}}',
      'db/.env': 'INNER=inner\nOUTER=hidden',
      'db/compose.yaml': `name: ignored
services: {db: {image: "db:$INNER-$OUTER", volumes: [./init:/init], secrets: [key], environment: [INNER]}}
secrets: {key: {file: key.txt}}
`,
      'cache.env': 'TAG=7',
      'cache/a.yaml': 'services: {cache: {image: "cache:$TAG", volumes: [./conf:/conf]}}',
      'cache/b.yaml': 'services: {cache: {user: b}}',
      'elsewhere/file': '',
    },
  },
};
