/**
 * iptables keeps its rules in one of two places of the kernel, by which program it is (nf_tables or legacy), and the
 * kernel goes by both: what either refuses is refused. A machine has rules in both when an engine or another program
 * brings an iptables of its own. Where the place that is not ours refuses anything, pods are let through there too.
 */
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { type IptablesBackend } from '../../platform/host/programs.js';
import { planIptables, planIptablesRemoval, type FilterSettings } from './packet-filter.js';

type Program = 'iptables' | 'ip6tables';

/** Tables that legacy programs made; to ask them would make some. */
const LEGACY_TABLES: Readonly<Record<Program, string>> = {
  iptables: '/proc/net/ip_tables_names',
  ip6tables: '/proc/net/ip6_tables_names',
};

/** Whether `iptables-save` of the filter table holds anything that refuses. */
export const refuses = (saved: string): boolean => /^:(INPUT|FORWARD) DROP|^-A .* -j (DROP|REJECT)/m.test(saved);

export class OtherBackend {
  private readonly others = new Map<Program, IptablesBackend>();

  constructor(
    private readonly command: Command,
    private readonly settings: FilterSettings,
  ) {}

  async admit(program: Program, clusterCidr: string, podCidr: string): Promise<void> {
    const found = await this.find(program);
    if (!found || !refuses(found.saved)) return;
    const text = planIptables({ ...this.settings, clusterCidr }, podCidr, found.saved, ['filter']);
    if (text) await this.restore(found.other, text);
  }

  async remove(program: Program): Promise<void> {
    const found = await this.find(program);
    const text = planIptablesRemoval(found?.saved ?? '');
    if (found && text) await this.restore(found.other, text);
  }

  private async restore(other: IptablesBackend, input: string): Promise<void> {
    await runOrThrow(this.command, `${other}-restore`, ['--noflush', '-w', '5'], { input });
  }

  /** The other one's filter table; undefined without one. */
  private async find(
    program: Program,
  ): Promise<{ readonly other: IptablesBackend; readonly saved: string } | undefined> {
    const other = this.others.get(program) ?? (await this.nameOther(program));
    this.others.set(program, other);
    if (other.endsWith('-legacy')) {
      const tables = await this.output('cat', LEGACY_TABLES[program]);
      if (!tables.split('\n').includes('filter')) return undefined;
    }
    const saved = await this.output(`${other}-save`, '-t', 'filter');
    return saved === '' ? undefined : { other, saved };
  }

  private async nameOther(program: Program): Promise<IptablesBackend> {
    return (await this.output(program, '--version')).includes('nf_tables') ? `${program}-legacy` : `${program}-nft`;
  }

  /** The output is empty when the program fails or is missing: then nothing can have used it. */
  private async output(program: Parameters<Command['run']>[0], ...args: string[]): Promise<string> {
    try {
      const { code, stdout } = await this.command.run(program, args);
      return code === 0 ? stdout : '';
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return '';
      throw error;
    }
  }
}
