/** Pure: a seed gives three Compose projects on one server, and a sequence of edits and commands. */
import { seededRandom, type Random } from '../../../../src/base/random.js';

export interface Step {
  readonly project: string;
  /** Relative to the server's root, as are the keys of `files`. */
  readonly directory: string;
  readonly edit: string;
  readonly files: Readonly<Record<string, string>>;
  readonly commands: readonly string[];
  /** In another project's directory of the same name, a refusal is as good as leaving the project alone. */
  readonly mayRefuse?: true;
}

export interface Sequence {
  /** The first one defines the network, and for the others it is external. */
  readonly projects: readonly string[];
  readonly network: string;
  readonly ports: readonly number[];
  /** The steps of a round, one for each project, run at the same time. */
  readonly rounds: readonly (readonly Step[])[];
}

interface Service {
  readonly name: string;
  readonly port: number;
  readonly isAnonymous: boolean;
  readonly needsDb: boolean;
  revision: number;
  networks: readonly string[];
  mounts: readonly string[];
  address: string | undefined;
}

interface Project {
  readonly name: string;
  readonly isOwner: boolean;
  /** The first is `db`, whose name all projects use. */
  readonly services: Service[];
  jobRevision: number;
  ledger: 'absent' | 'own' | 'external';
}

const MOUNTS = ['data:/data/named', './files:/data/files', '${OUTSIDE}/common:/data/common'];
const ADDRESSES = [undefined, '', '127.0.0.1:'];
/** Port 80 is never published. `/tmp/run` is different after each start. */
const SERVER =
  'cat /proc/sys/kernel/random/uuid >/tmp/run; cat /app.conf >/tmp/conf; echo $$WHO >/tmp/index.html; ' +
  'httpd -p 81 -h /tmp; exec httpd -f -p 80 -h /tmp';
const BASE = { image: 'busybox:skein', init: true };

function composeFile({ name, isOwner, services, jobRevision, ledger }: Project, network: string): string {
  const serverOf = (one: Service) => ({
    ...BASE,
    restart: 'unless-stopped',
    command: ['sh', '-c', SERVER],
    environment: { WHO: `${name}/${one.name}`, REV: one.revision },
    group_add: ['nogroup'],
    networks: one.networks,
    ports: one.address === undefined ? [] : [`${one.address}${one.port}:81`],
    depends_on: one.needsDb ? ['db'] : [],
    volumes: [
      './app.conf:/app.conf:ro',
      ...one.mounts,
      ...(one.isAnonymous ? ['/data/anonymous'] : []),
      ...(one.name === 'db' ? ['ledger:/data/ledger'] : []),
    ],
  });
  const setup = {
    ...BASE,
    restart: 'no',
    command: ['sh', '-c', `echo ${name}/setup-${jobRevision} >>/jobs/runs`],
    volumes: ['${OUTSIDE}/jobs:/jobs'],
  };
  const file = {
    services: { ...Object.fromEntries(services.map((one) => [one.name, serverOf(one)])), setup },
    networks: { closed: { internal: true }, shared: { name: network, external: !isOwner } },
    volumes: { data: {}, ledger: { name: `${name}-ledger`, external: ledger === 'external' } },
  };
  return JSON.stringify(file, null, 2);
}

class Generator {
  readonly ports: number[] = [];
  private readonly random: Random;

  constructor(
    private readonly seed: number,
    private readonly network: string,
  ) {
    this.random = seededRandom(seed);
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.random.int(choices.length)]!;
  }

  project(name: string, isOwner: boolean): Project {
    return { name, isOwner, services: [this.service('db'), this.service()], jobRevision: 1, ledger: 'absent' };
  }

  first(project: Project): Step {
    const files = { [`${project.name}/app.conf`]: '0\n', [`${project.name}/files/cache/.gitkeep`]: '' };
    return this.step(project, 'create', 'up -d', files);
  }

  /** Most edits are deployed at once, but any command may meet one that is not. */
  next(project: Project, index: number): Step {
    const { name, services } = project;
    const one = this.pick(services).name;
    const ups = ['up -d', 'up -d', `up -d ${one}`, `up -d --no-deps ${one}`, 'up -d --force-recreate'];
    const others = ['down', 'down -v', 'stop', `stop ${one}`, 'start', 'restart', `restart ${one}`];
    const kind = this.random.int(12);
    if (kind === 0) return this.step(project, 'edit app.conf', 'restart', { [`${name}/app.conf`]: `${index}\n` });
    if (kind === 1) {
      const toy = { ...BASE, command: 'sleep 9999', network_mode: 'none' };
      const files = { [`twin/${name}/compose.yaml`]: JSON.stringify({ services: { toy } }) };
      const commands = ['up -d', 'down -v'];
      return { project: name, directory: `twin/${name}`, edit: 'create', files, commands, mayRefuse: true };
    }
    if (kind === 2) {
      // Unlike Docker, skein removes a service that has left its own directory's file without being asked.
      if (services.length > 2 || this.pick([true, false])) services.splice(1, 1);
      services.push(this.service());
      return this.step(project, `have ${services.map((each) => each.name).join()}`, 'up -d --remove-orphans');
    }
    const edit = this.random.int(4) > 0 ? this.edit(project) : 'no edit';
    return this.step(project, edit, this.pick(kind < 8 ? ups : others));
  }

  step(project: Project, edit: string, command: string, more: Step['files'] = {}): Step {
    const { name, ledger } = project;
    const files = { [`${name}/compose.yaml`]: composeFile(project, this.network), ...more };
    if (ledger === 'absent' && command === 'up -d') project.ledger = 'own';
    if (ledger === 'own' && command === 'down -v') project.ledger = 'absent';
    return { project: name, directory: name, edit, files, commands: [command] };
  }

  private edit(project: Project): string {
    const one = this.pick(project.services);
    return this.pick([
      () => `${one.name} gets revision ${++one.revision}`,
      () => `${one.name} joins ${(one.networks = this.networks(one.name)).join()}`,
      () => `${one.name} mounts [${(one.mounts = this.some(MOUNTS)).join()}]`,
      () => `${one.name} publishes at ${JSON.stringify((one.address = this.pick(ADDRESSES)))}`,
      () => `setup gets revision ${++project.jobRevision}`,
      () =>
        `ledger is ${(project.ledger = ({ absent: 'absent', own: 'external', external: 'own' } as const)[project.ledger])}`,
    ])();
  }

  private some<T>(choices: readonly T[]): T[] {
    return choices.filter(() => this.pick([true, false]));
  }

  /** On the shared network, Docker would answer a query for `db` with any of them. */
  private networks(service: string): string[] {
    const chosen = this.some(['default', 'closed', ...(service === 'db' ? [] : ['shared'])]);
    return chosen.length > 0 ? chosen : [service === 'db' ? 'default' : 'shared'];
  }

  private service(name = `app${this.ports.length}`): Service {
    const port = 20_000 + (this.seed % 100) * 100 + this.ports.length;
    this.ports.push(port);
    return {
      name,
      port,
      isAnonymous: this.random.int(4) === 0,
      needsDb: name !== 'db' && this.pick([true, false]),
      revision: 1,
      networks: this.networks(name),
      mounts: this.random.int(3) === 0 ? [] : this.some(MOUNTS),
      address: this.pick(ADDRESSES),
    };
  }
}

/** Each project is brought up before and after the `length` random rounds, so that all surviving files are seen. */
export function generate(seed: number, length: number): Sequence {
  const network = `backbone${seed}`;
  const generator = new Generator(seed, network);
  const projects = ['shop', 'blog', 'wiki'].map((name, index) => generator.project(name + seed, index === 0));
  const rounds = [
    projects.map((project) => generator.first(project)),
    ...Array.from({ length }, (_, index) => projects.map((project) => generator.next(project, index + 1))),
    projects.map((project) => {
      project.services[0]!.mounts = MOUNTS;
      return generator.step(project, 'db mounts everything', 'up -d');
    }),
  ];
  return { projects: projects.map(({ name }) => name), network, ports: generator.ports, rounds };
}
