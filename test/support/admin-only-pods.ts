import type { ResourceRef } from '../../src/api/resource.js';
import type { Client } from '../../src/client/client.js';

const kindOf = (kind: string, resource: string): ResourceRef => ({
  group: 'admissionregistration.k8s.io',
  version: 'v1',
  resource,
  kind,
  namespaced: false,
});

/** Installs a policy that lets only administrators create pods. Its refusal is `not USER`. */
export async function allowPodsOnlyToAdministrators(client: Client): Promise<void> {
  const metadata = { name: 'only' };
  const resourceRules = [{ operations: ['CREATE'], apiGroups: [''], apiVersions: ['v1'], resources: ['pods'] }];
  const validations = [
    {
      expression: "'system:masters' in request.userInfo.groups",
      messageExpression: "'not ' + request.userInfo.username",
    },
  ];
  await client.create(kindOf('ValidatingAdmissionPolicy', 'validatingadmissionpolicies'), {
    metadata,
    spec: { matchConstraints: { resourceRules }, validations },
  });
  await client.create(kindOf('ValidatingAdmissionPolicyBinding', 'validatingadmissionpolicybindings'), {
    metadata,
    spec: { policyName: 'only', validationActions: ['Deny'] },
  });
}
