// ESLint's configuration. The patterns are relative to the root of the repository.
import js from '@eslint/js';
import globals from 'globals';

const browserFiles = ['router/console/**'];

export default [
  js.configs.recommended,
  // The console's page loads Chart.js as a classic script.
  {files: browserFiles, languageOptions: {globals: {...globals.browser, Chart: 'readonly'}}},
  {ignores: browserFiles, languageOptions: {globals: globals.node}},
];
