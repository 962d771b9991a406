/** Warns that skein's own Gateways ignore a BackendTLSPolicy, whose author expects encrypted connections. */
import { ourGateways } from '../../api/gateway/attachment.js';
import { GATEWAY_GROUP } from '../../api/gateway/references.js';
import type { Gateway, GatewayClass } from '../../api/types/gateway-v1.js';
import type { AdmissionPlugin } from './admission.js';

export const backendTlsWarning: AdmissionPlugin = {
  name: 'BackendTLSWarning',
  handles: ({ resource, group, subresource, object }) =>
    resource === 'backendtlspolicies' && group === GATEWAY_GROUP && subresource === '' && object !== undefined,
  validate({ effects }, lookups) {
    const classes = lookups.list(GATEWAY_GROUP, 'gatewayclasses') as readonly GatewayClass[];
    const gateways = lookups.list(GATEWAY_GROUP, 'gateways') as readonly Gateway[];
    if (gateways.length > 0 && ourGateways({ classes, gateways }).length === 0) return;
    effects.warn("skein's own Gateways ignore BackendTLSPolicy; it takes effect only with another Gateway controller");
  },
};
