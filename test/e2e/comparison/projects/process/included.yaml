services:
  twins:
    extends: { file: common.yaml, service: probe }
    scale: 2
    user: '70'
    environment: { FROM_INCLUDE: '${INCLUDED}' }
