AllCops:
  TargetRubyVersion: 3.1
  NewCops: enable
  SuggestExtensions: false

Metrics/MethodLength:
  CountAsOne: [heredoc]

Style/StringLiterals:
  EnforcedStyle: double_quotes
