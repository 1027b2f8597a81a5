// CommonJS, because only `require` finds packages by NODE_PATH. They are in the cache, outside the checkout.
const js = require('@eslint/js');
const globals = require('globals');

module.exports = [
  js.configs.recommended,
  {
    files: ['**/*.{js,mjs,cjs,jsx}'],
    languageOptions: { globals: globals.browser, parserOptions: { ecmaFeatures: { jsx: true } } },
    rules: { eqeqeq: 'error', 'no-var': 'error', 'prefer-const': 'error' },
  },
  {
    ignores: ['node/src/admin/page/**', 'playground/page/**'],
    languageOptions: { globals: globals.node },
  },
];
