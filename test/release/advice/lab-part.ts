import { Lab } from '../../e2e/harness/lab.js';

/** The hosts of a lab after the first `offset`, numbered from 1. It renumbers only what agents and cases use. */
export class LabPart extends Lab {
  constructor(
    private readonly whole: Lab,
    private readonly offset: number,
  ) {
    super('docker');
  }

  override address = (host: number): string => this.whole.address(this.offset + host);
  override dataDir = (host: number): string => this.whole.dataDir(this.offset + host);
  override dockerHost = (host: number): string => this.whole.dockerHost(this.offset + host);
  override commandOn: Lab['commandOn'] = (host, argv) => this.whole.commandOn(this.offset + Number(host), argv);
  override run: Lab['run'] = (...[command = '', host, ...rest]) =>
    this.whole.run(command, this.offset + Number(host), ...rest);
}
