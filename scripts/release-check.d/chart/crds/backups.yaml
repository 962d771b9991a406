apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: backups.shop.example.com }
spec:
  group: shop.example.com
  scope: Namespaced
  names: { plural: backups, kind: Backup }
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec: { type: object, properties: { keep: { type: integer, default: 7 } } }
