// The rules of ESLint. lint.sh selects the files; the patterns here are relative to the checkout.

import js from '@eslint/js';
import {defineConfig} from 'eslint/config';
import globals from 'globals';

export default defineConfig([
  js.configs.recommended,
  {
    rules: {
      eqeqeq: 'error',
      'no-var': 'error',
      'prefer-const': 'error',
      // The console's content security policy forbids these, so they would fail only when they run.
      'no-eval': 'error',
      'no-implied-eval': 'error',
      'no-new-func': 'error',
      // These comments hide type errors. The expect-error directive is allowed, because tsc
      // reports it once it is no longer needed.
      'no-warning-comments': ['error', {terms: ['@ts-nocheck', '@ts-ignore'], location: 'anywhere'}],
    },
  },
  {ignores: ['tests/**'], languageOptions: {globals: globals.browser}},
  {files: ['tests/**/*.{js,mjs,cjs}'], languageOptions: {globals: globals.node}},
]);
