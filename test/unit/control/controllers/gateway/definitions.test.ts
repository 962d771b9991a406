import assert from 'node:assert/strict';
import { CONTENT_HASH, contentHash } from '../../../../../src/api/skein/definition-content.js';
import { defaulted } from '../../../../../src/api/customresources/defaulting.js';
import { validateDefinition } from '../../../../../src/api/customresources/definition-validation.js';
import { brokenRules } from '../../../../../src/api/customresources/expressions.js';
import { structuralOf } from '../../../../../src/api/customresources/structural.js';
import { validateValue } from '../../../../../src/api/customresources/value-validation.js';
import { FieldErrors } from '../../../../../src/api/validation/field-errors.js';
import { CONFIGMAPS, CUSTOMRESOURCEDEFINITIONS } from '../../../../../src/api/resource.js';
import { gatewayDefinitionsController } from '../../../../../src/control/controllers/gateway/definitions/controller.js';
import {
  DEFINITION_HASH,
  gatewayDefinitions,
} from '../../../../../src/control/controllers/gateway/definitions/definitions.js';
import { harness } from '../harness.js';

describe('definitions of Gateway API', () => {
  it('are those of the kinds that are served', () => {
    assert.deepEqual(
      gatewayDefinitions().map(({ metadata, spec }) => [metadata.name, spec.versions.map(({ name }) => name).join()]),
      [
        ['gatewayclasses.gateway.networking.k8s.io', 'v1,v1beta1'],
        ['gateways.gateway.networking.k8s.io', 'v1,v1beta1'],
        ['httproutes.gateway.networking.k8s.io', 'v1,v1beta1'],
        ['grpcroutes.gateway.networking.k8s.io', 'v1'],
        ['tlsroutes.gateway.networking.k8s.io', 'v1'],
        ['referencegrants.gateway.networking.k8s.io', 'v1beta1,v1'],
        ['backendtlspolicies.gateway.networking.k8s.io', 'v1'],
      ],
    );
  });

  it("are upgraded only while they are skein's own, and can be left to the administrator", async () => {
    const h = harness();
    const versionsOf = (description?: string) => [
      {
        name: 'v1',
        served: true,
        storage: true,
        schema: { openAPIV3Schema: { type: 'object', ...(description ? { description } : {}) } },
      },
    ];
    const recorded = { [CONTENT_HASH]: contentHash(versionsOf()) };
    const cases = [
      [recorded, undefined],
      [recorded, 'theirs'],
      [{}, undefined],
      [{}, 'theirs'],
    ] as const;
    for (const [i, [annotations, description]] of cases.entries()) {
      const { metadata, spec } = gatewayDefinitions()[i]!;
      h.client.seed(CUSTOMRESOURCEDEFINITIONS, {
        metadata: { name: metadata.name!, annotations: { [DEFINITION_HASH]: 'older', ...annotations } },
        spec: { ...spec, versions: versionsOf(description) },
      });
    }
    await h.run(gatewayDefinitionsController(h));
    const upgraded = () =>
      gatewayDefinitions().map(({ metadata }) => {
        const found = h.client.all(CUSTOMRESOURCEDEFINITIONS).find((one) => one.metadata.name === metadata.name);
        return found && contentHash(found.spec.versions) === metadata.annotations?.[CONTENT_HASH];
      });
    await h.clock.advance(1_000);
    assert.deepEqual(upgraded(), [true, false, true, false, true, true, true]);

    await h.client.create(CONFIGMAPS, {
      metadata: { namespace: 'kube-system', name: 'skein-gateway' },
      data: { definitions: 'external' },
    });
    await h.client.delete(CUSTOMRESOURCEDEFINITIONS, '', 'tlsroutes.gateway.networking.k8s.io');
    await h.clock.advance(1_000);
    assert.equal(upgraded()[4], undefined);
    await h.stop();
  });

  it('are definitions that the API takes, and refuse what cannot be meant', () => {
    for (const definition of gatewayDefinitions()) {
      const errors = new FieldErrors();
      validateDefinition(errors, definition);
      assert.deepEqual([definition.metadata.name, errors.list], [definition.metadata.name, []]);
    }
    const schema = gatewayDefinitions()[1]?.spec.versions[0]?.schema?.openAPIV3Schema;
    assert.ok(schema);
    const structural = structuralOf(schema);
    const listeners = [{ name: 'http', port: 80, protocol: 'HTTP' }];
    const wrongOf = (spec: object) => {
      const gateway = defaulted(
        { metadata: { name: 'web' }, spec: { gatewayClassName: 'skein', listeners, ...spec } },
        structural,
      );
      return [...validateValue(gateway, structural, ''), ...brokenRules(gateway, structural, '')].map(
        ({ field }) => field,
      );
    };
    assert.deepEqual(wrongOf({}), []);
    assert.deepEqual(wrongOf({ addresses: [{ value: '10.0.0.1' }, { value: '2001:db8::1' }, {}] }), []);
    assert.deepEqual(wrongOf({ addresses: [{ value: '10.0.0.256' }] }), ['spec.addresses[0]']);
    assert.deepEqual(wrongOf({ addresses: [{ type: 'Hostname', value: 'foo.com:80' }] }), ['spec.addresses[0]']);
    assert.deepEqual(wrongOf({ listeners: [...listeners, { ...listeners[0], name: 'same' }] }), ['spec.listeners']);
    assert.deepEqual(wrongOf({ listeners: [{ ...listeners[0], tls: {} }] }), [
      'spec.listeners',
      'spec.listeners[0].tls',
    ]);
  });
});
