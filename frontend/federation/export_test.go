package federation

const RepeatInterval = repeatInterval
