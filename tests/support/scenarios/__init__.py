"""Objects and starting states that several test modules share, by subject."""
