/** Finds the firewall that is on, and reads its {@link Policy}. */
import { unlessMissing } from '../../base/expected-errors.js';
import { runOrThrow, type Command } from '../../platform/host/command.js';
import { Firewalld } from '../network/firewalld.js';
import { firewalldRules } from './firewalld-zones.js';
import type { Policy } from './policy.js';
import { ufwRules } from './ufw.js';

export class PolicyReader {
  private readonly firewalld: Pick<Firewalld, 'isOn' | 'ask'>;

  constructor(private readonly command: Command) {
    this.firewalld = new Firewalld(command, { bridge: '' });
  }

  /** Resolves with undefined if neither ufw nor firewalld is on. Rejects if one is, and cannot be read. */
  async read(): Promise<Policy | undefined> {
    if (await this.firewalld.isOn()) {
      const rules = await firewalldRules((argument) => this.ask(argument));
      return { firewall: 'firewalld', rules, uplink: await this.uplink() };
    }
    const saved = await this.ufwChains('iptables');
    if (!saved.includes('-N ufw-user-input\n')) return undefined;
    // A kernel without IPv6 fails here, and then no rule admits IPv6.
    const saved6 = await this.ufwChains('ip6tables').catch(() => '');
    const rules = [...ufwRules(saved, 'IPv4'), ...ufwRules(saved6, 'IPv6')];
    return { firewall: 'ufw', rules, uplink: await this.uplink() };
  }

  private async ask(argument: string): Promise<string> {
    const answer = await this.firewalld.ask(argument);
    if (answer === '') throw new Error(`firewall-cmd ${argument} failed`);
    return answer;
  }

  /** Lists single chains, because `iptables-save` takes seconds beside many Services. */
  private async ufwChains(program: 'iptables' | 'ip6tables'): Promise<string> {
    const list = ['-w', '5', '-S'];
    const input = await runOrThrow(this.command, program, [...list, 'INPUT']).catch(unlessMissing);
    const prefix = program === 'iptables' ? 'ufw' : 'ufw6';
    if (!input?.includes(` -j ${prefix}-before-input\n`)) return input ?? '';
    const before = await runOrThrow(this.command, program, [...list, `${prefix}-before-input`]);
    // A disabled ufw leaves some of its chains behind, but not this jump.
    if (!before.includes(` -j ${prefix}-user-input\n`)) return input;
    return input + (await runOrThrow(this.command, program, [...list, `${prefix}-user-input`]));
  }

  private async uplink(): Promise<string | undefined> {
    return / dev (\S+)/.exec(await runOrThrow(this.command, 'ip', ['-4', 'route', 'show', 'default']))?.[1];
  }
}
